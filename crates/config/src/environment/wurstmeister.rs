//! Variables of older images: one host name and one port, without listeners.

use super::{Environment, Variables};

const HOST: &str = "advertised.host.name";
const PORT: &str = "advertised.port";
const BOUND: [&str; 2] = ["host.name", "port"];

/// Makes listeners of `KAFKA_ADVERTISED_HOST_NAME`, `KAFKA_ADVERTISED_PORT` and `KAFKA_PORT`.
pub(super) fn read(all: &mut Environment, _: &Variables<'_>) {
    let mut take = |key: &str| all.properties.remove(key);
    let host = take(HOST);
    let port = take(PORT);
    let bound = BOUND.map(take);
    let Some((variable, _)) = [&host, &port, &bound[1]]
        .into_iter()
        .flatten()
        .next()
        .map(|(_, variable)| (variable.clone(), ()))
    else {
        return;
    };
    let text = |it: &Option<(String, String)>| it.as_ref().map(|(value, _)| value.clone());
    let bound_port = text(&bound[1]).unwrap_or_else(|| "9092".to_owned());
    let port = text(&port).unwrap_or_else(|| bound_port.clone());
    if all.get("advertised.listeners").is_some() {
        return;
    }
    all.derive("listeners", &format!("PLAINTEXT://:{bound_port}"), &variable);
    if let Some(host) = text(&host).filter(|host| !host.is_empty()) {
        let advertised = format!("PLAINTEXT://{host}:{port}");
        all.derive("advertised.listeners", &advertised, &variable);
    }
}
