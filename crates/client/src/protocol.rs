//! The protocol between a remote client and a member.

mod codec;
