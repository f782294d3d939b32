//! The addresses of a member: one, or several in one text, separated by commas. Applications must
//! not use this module.

/// Returns the individual addresses of a text.
pub fn each(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').filter(|address| !address.is_empty())
}

/// Joins several addresses into one text, which does not depend on their order.
pub fn joined<'a>(addresses: impl IntoIterator<Item = &'a str>) -> String {
    let mut addresses: Vec<&str> = addresses.into_iter().flat_map(each).collect();
    addresses.sort_unstable();
    addresses.join(",")
}

/// Returns the first address, which is all that earlier versions read of a message, and the others.
pub fn first_and_rest<'a>(mut addresses: impl Iterator<Item = &'a str>) -> (String, Vec<String>) {
    let first = addresses.next().unwrap_or_default().to_owned();
    (first, addresses.map(str::to_owned).collect())
}
