//! Tests of the linearizability checker, against brute force, with long histories and with small
//! ones; and of the formats of histories.

mod brute;
mod by_hand;
mod formats;
mod forms_of_knossos;
mod generate;
mod list_append;
mod long;
mod random;
mod wrong_histories;
