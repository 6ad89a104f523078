//! Needs no crate. Start `moldau serve --test-api`, then: rustc --edition 2021 --test orders.rs && ./orders
//! Rust runs tests in parallel, so each test starts its own cluster instead of resetting a shared one.

use std::io::{Read, Write};
use std::net::TcpStream;

/// Calls the test API and returns the JSON response.
fn call(method: &str, path: &str, json: &str) -> String {
    let admin = std::env::var("MOLDAU_ADMIN").unwrap_or("127.0.0.1:9464".into());
    let mut stream = TcpStream::connect(admin).expect("is `moldau serve --test-api` running?");
    let token = std::env::var("MOLDAU_TEST_API_TOKEN").unwrap_or_default(); // Only a container needs one.
    let headers = format!("Authorization: Bearer {token}\r\nContent-Length: {}", json.len());
    write!(stream, "{method} /test/v1/{path} HTTP/1.0\r\n{headers}\r\n\r\n{json}").unwrap();
    let response = std::io::read_to_string(stream).unwrap();
    assert!(response.starts_with("HTTP/1.0 200"), "{response}");
    response.split_once("\r\n\r\n").unwrap().1.into()
}

struct Cluster {
    name: &'static str,
    bootstrap_servers: String,
}

impl Cluster {
    fn start(name: &'static str) -> Self {
        let state = call("POST", "clusters", &format!(r#"{{"name": "{name}"}}"#));
        let address = state.split('"').skip_while(|word| *word != "bootstrapServers").nth(2);
        Cluster { name, bootstrap_servers: address.unwrap().into() }
    }

    fn post(&self, path: &str, json: &str) -> String {
        call("POST", &format!("{path}?cluster={}", self.name), json)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        call("DELETE", &format!("clusters/{}", self.name), "");
    }
}

/// The code under test: a health check that sends ApiVersions. Yours would use rdkafka or rskafka.
fn check_health(address: &str) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(address)?;
    stream.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0])?;
    stream.read_exact(&mut [0; 8])
}

#[test]
fn health_check_notices_a_dropped_request() {
    let kafka = Cluster::start("dropped-request");
    kafka.post("faults", r#"{"apis": ["ApiVersions"], "times": 1, "action": "drop"}"#);
    assert!(check_health(&kafka.bootstrap_servers).is_err());
    assert!(check_health(&kafka.bootstrap_servers).is_ok());
}

#[test]
fn orders_survive_a_kill() {
    let kafka = Cluster::start("kill");
    kafka.post("topics", r#"{"name": "orders", "records": [{"value": "tea"}]}"#);
    kafka.post("kill", "");
    assert!(check_health(&kafka.bootstrap_servers).is_err());
    kafka.post("restart", "");
    assert!(kafka.post("wait/records", r#"{"topic": "orders", "count": 1}"#).contains("tea"));
}
