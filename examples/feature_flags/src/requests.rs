//! The requests of a client, as one could make them with `curl`.

use std::error::Error;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

/// Sets flags at one instance and reads them at the others, before and after one has died.
pub(crate) fn try_all(
    addresses: &[String; 3],
    kill_first: impl FnOnce() -> Result<(), Box<dyn Error>>,
) -> Result<(), Box<dyn Error>> {
    let [a, b, c] = addresses;
    expect(a, "PUT", "/flags/new-search", r#"{"percent":25}"#, "204")?;
    expect(b, "GET", "/flags/new-search", "", r#"{"percent":25}"#)?;
    expect(c, "GET", "/flags/new-search/for/1007", "", "true")?;
    expect(c, "GET", "/flags/new-search/for/1042", "", "false")?;
    kill_first()?;
    expect(b, "PUT", "/flags/new-search", r#"{"percent":100}"#, "204")?;
    expect(c, "GET", "/flags/new-search/for/1042", "", "true")?;
    expect(c, "DELETE", "/flags/new-search", "", "204")?;
    expect(b, "GET", "/flags/new-search", "", "404")?;
    expect(b, "GET", "/flags", "", "[]")
}

/// Makes a request, and returns an error if the response does not contain `expected`.
fn expect(
    address: &str,
    method: &str,
    path: &str,
    body: &str,
    expected: &str,
) -> Result<(), Box<dyn Error>> {
    println!("   {method} http://{address}{path} {body}");
    let mut stream = TcpStream::connect(address)?;
    write!(
        stream,
        "{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let reported = response.rsplit("\r\n").find(|line| !line.is_empty()).unwrap_or_default();
    println!("   {} {reported}", response.lines().next().unwrap_or_default());
    if response.contains(expected) {
        Ok(())
    } else {
        Err(format!("expected {expected}: {response}").into())
    }
}
