//! Requests that read or change the metadata of the cluster.

use super::{Body, Wire};
use crate::Result;

const METADATA: (i16, i16) = (3, 1);
const CREATE_TOPICS: (i16, i16) = (19, 4);
const ALTER_CLIENT_QUOTAS: (i16, i16) = (49, 0);
pub(super) const ALTER_USER_SCRAM_CREDENTIALS: (i16, i16) = (51, 0);

impl Wire {
    /// The leader of each partition of each topic, or -1.
    pub(crate) fn leaders(&mut self) -> Result<Vec<i32>> {
        const ALL_TOPICS: i32 = -1;
        let mut response = self.ask(METADATA, Body::default().int32(ALL_TOPICS))?;
        // The brokers, each with id, host, port and rack. Then the controller.
        for _ in 0..response.int32()? {
            response.int32()?;
            response.text()?;
            response.int32()?;
            response.text()?;
        }
        response.int32()?;
        let mut leaders = Vec::new();
        for _ in 0..response.int32()? {
            response.succeeds("Metadata")?;
            response.text()?;
            response.take::<1>()?;
            for _ in 0..response.int32()? {
                // The error code and the index come before the leader, the replicas and the ISR after it.
                response.take::<6>()?;
                leaders.push(response.int32()?);
                for _ in 0..2 {
                    let count = usize::try_from(response.int32()?)?;
                    response.take_slice(4 * count)?;
                }
            }
        }
        Ok(leaders)
    }

    /// Creates topics with one partition and one replica.
    pub(crate) fn create_topics(&mut self, topics: &[String]) -> Result<()> {
        let mut body = Body::default();
        body.int32(i32::try_from(topics.len())?);
        for topic in topics {
            body.text(topic)?.int32(1).int16(1).int32(0).int32(0);
        }
        let mut response = self.ask(CREATE_TOPICS, body.int32(120_000).byte(0))?;
        response.int32()?;
        for _ in 0..response.int32()? {
            response.text()?;
            response.succeeds("CreateTopics")?;
            response.text()?;
        }
        Ok(())
    }

    /// Gives each user a `producer_byte_rate` that depends on `version`.
    pub(crate) fn set_quotas(&mut self, users: &[String], version: u32) -> Result<()> {
        let rate = 1e6 + f64::from(version);
        let mut body = Body::default();
        body.int32(i32::try_from(users.len())?);
        for user in users {
            body.int32(1).text("user")?.text(user)?;
            body.int32(1).text("producer_byte_rate")?;
            body.int64(rate.to_bits().cast_signed()).byte(0);
        }
        let mut response = self.ask(ALTER_CLIENT_QUOTAS, body.byte(0))?;
        response.int32()?;
        for _ in 0..response.int32()? {
            response.succeeds("AlterClientQuotas")?;
            response.text()?;
            for _ in 0..response.int32()? {
                response.text()?;
                response.text()?;
            }
        }
        Ok(())
    }

    /// Gives each user a credential for SCRAM-SHA-256 that depends on `version`.
    pub(crate) fn set_scram_users(&mut self, users: &[String], version: u32) -> Result<()> {
        const SHA_256: u8 = 1;
        // The salt and the salted password. No client authenticates with them.
        let secret = format!("{version:032}");
        let mut body = Body::default();
        body.size(0)?.size(users.len())?;
        for user in users {
            body.compact_text(user)?.byte(SHA_256).int32(4096);
            body.compact_text(&secret)?.compact_text(&secret)?.no_tags();
        }
        let mut response = self.ask(ALTER_USER_SCRAM_CREDENTIALS, body.no_tags())?;
        response.int32()?;
        for _ in 0..response.size()? {
            response.compact_text()?;
            response.succeeds("AlterUserScramCredentials")?;
            response.compact_text()?;
            response.skip_tags()?;
        }
        Ok(())
    }
}
