//! The program that a node runs, as its ApiVersions response reveals it.
//!
//! sordini adds a tagged field to that response, but only for a client that calls its own software `sordini`. The field is a text of
//! words with spaces between them: the version, and on a node with a controller that controller's part in the quorum. In a
//! dynamic quorum the word `voters=1,2,3` follows, because no request of Kafka's reports the voters while there is no leader.

use bytes::Bytes;
use kafka_protocol::messages::ApiVersionsResponse;

use crate::{api::ApiKey, extensions::tag};

/// The `client_software_name` that gets the field.
pub const NAME: &str = "sordini";

const VOTERS: &str = "voters=";

/// The program behind a listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Program {
    Kafka,
    /// The version is empty if the release does not tell it.
    Sordini {
        version: String,
        part: Option<Part>,
    },
}

/// A controller's part in the quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Voter,
    /// It follows the metadata log without a vote.
    Observer,
    /// It has Apache Kafka's metadata log, and waits until sordini runs a majority of the voters.
    Waiting,
    /// It was a voter, and Apache Kafka's controllers lead again.
    Superseded,
}

impl Part {
    const ALL: [Part; 4] = [Part::Voter, Part::Observer, Part::Waiting, Part::Superseded];

    pub fn name(self) -> &'static str {
        match self {
            Part::Voter => "voter",
            Part::Observer => "observer",
            Part::Waiting => "waiting",
            Part::Superseded => "superseded",
        }
    }
}

impl Program {
    /// Reads the response to a request of version 3 or later that had [`NAME`].
    pub fn of(response: &ApiVersionsResponse) -> Program {
        let field = response.unknown_tagged_fields.get(&tag::PROGRAM);
        // Apache Kafka lists one of these on every listener since 3.9. Releases of sordini without the field list neither.
        let is_of_kraft = |key| key == ApiKey::Vote as i16 || key == ApiKey::AddRaftVoter as i16;
        if field.is_none() && response.api_keys.iter().any(|it| is_of_kraft(it.api_key)) {
            return Program::Kafka;
        }
        let text = field.and_then(|it| str::from_utf8(it).ok());
        let mut words = text.unwrap_or_default().split(' ');
        let version = words.next().unwrap_or_default();
        let part = words.next();
        Program::Sordini {
            version: version.to_owned(),
            part: Part::ALL.into_iter().find(|it| Some(it.name()) == part),
        }
    }
}

/// Adds the field to a response of version 3 or later.
pub fn tell(response: &mut ApiVersionsResponse, part: Option<Part>) {
    let words = [Some(env!("CARGO_PKG_VERSION")), part.map(Part::name)];
    let text = words.into_iter().flatten().collect::<Vec<_>>().join(" ");
    response.unknown_tagged_fields.insert(tag::PROGRAM, Bytes::from(text));
}

/// Adds the voters of a dynamic quorum to the field that [`tell`] has written.
pub fn tell_voters(response: &mut ApiVersionsResponse, voters: impl Iterator<Item = i32>) {
    let ids: Vec<String> = voters.map(|id| id.to_string()).collect();
    if let Some(field) = response.unknown_tagged_fields.get_mut(&tag::PROGRAM)
        && !ids.is_empty()
    {
        let word = format!(" {VOTERS}{}", ids.join(","));
        *field = [&field[..], word.as_bytes()].concat().into();
    }
}

/// The voters in the node's metadata. `None` for a static quorum, and for a node that does not report them.
pub fn voters(response: &ApiVersionsResponse) -> Option<Vec<i32>> {
    let text = str::from_utf8(response.unknown_tagged_fields.get(&tag::PROGRAM)?).ok()?;
    let ids = text.split(' ').find_map(|it| it.strip_prefix(VOTERS))?;
    ids.split(',').map(|id| id.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::api_versions_response::ApiVersion;

    use super::*;

    #[test]
    fn the_field_tells_sordini_from_a_node_with_the_same_keys() {
        let vote = ApiVersion::default().with_api_key(ApiKey::Vote as i16);
        let mut response = ApiVersionsResponse::default().with_api_keys(vec![vote]);
        assert_eq!(Program::of(&response), Program::Kafka);
        for part in Part::ALL.map(Some).into_iter().chain([None]) {
            tell(&mut response, part);
            let version = env!("CARGO_PKG_VERSION").to_owned();
            assert_eq!(Program::of(&response), Program::Sordini { version, part });
        }
    }
}
