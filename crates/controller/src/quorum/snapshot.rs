//! InstallSnapshot: the transfer of a snapshot from the leader to a node that is new, or too far behind.
//!
//! The file comes in chunks, in order, and its [`tail`] with the last one. Only the leader sends one, so there is one transfer at a time.

use std::{
    io::{self, IoSlice},
    sync::Arc,
};

use bytes::Bytes;
use storage::disk::{File, write_all};
use tokio::sync::{Mutex, Semaphore};
use tracing::{error, info};

use super::{
    network::message::SnapshotChunk,
    types::{Raft, Snapshot, SnapshotMeta, Vote, log_id},
};
use crate::{
    blocking::blocking,
    error::Error,
    metadata::{
        log::MetadataLog,
        snapshot::{SnapshotFile, SnapshotId},
        tail,
    },
};

/// The size of a chunk, in bytes.
const CHUNK_SIZE: usize = 1 << 20;

pub(super) struct SnapshotTransfer {
    metadata: Arc<MetadataLog>,
    incoming: Mutex<Option<IncomingSnapshot>>,
    /// The permit that keeps a restarted transfer from replacing the file while Raft installs it.
    installing: Semaphore,
}

/// The chunks that have arrived so far.
struct IncomingSnapshot {
    snapshot_file: SnapshotFile,
    file: Arc<dyn File>,
    size: u64,
}

impl SnapshotTransfer {
    pub(super) fn new(metadata: Arc<MetadataLog>) -> Self {
        Self { metadata, incoming: Mutex::default(), installing: Semaphore::new(1) }
    }

    /// Writes a chunk, and returns the snapshot after the last one. An error is the reason for a refusal.
    pub(super) async fn receive(
        &self,
        chunk: SnapshotChunk,
    ) -> Result<Option<SnapshotFile>, String> {
        let mut incoming = self.incoming.lock().await;
        match self.add(incoming.take(), chunk).await {
            Ok(SnapshotProgress::All(snapshot_file)) => Ok(Some(snapshot_file)),
            Ok(SnapshotProgress::Part(partial)) => {
                *incoming = Some(partial);
                Ok(None)
            }
            Err(err) => Err(format!("it cannot receive a snapshot: {err}")),
        }
    }

    /// Receives a chunk, and has Raft install the snapshot after the last one. Returns the vote for the response.
    pub(super) async fn install(&self, raft: &Raft, chunk: SnapshotChunk) -> Result<Vote, String> {
        let _permit = self.installing.acquire().await;
        let vote = chunk.vote;
        let last = chunk.last;
        let last_membership = chunk.membership.clone();
        let Some(received) = self.receive(chunk).await? else {
            return Ok(vote);
        };
        info!(
            end_offset = received.end_offset,
            "installing a snapshot of the metadata from the leader"
        );
        let snapshot = Snapshot {
            meta: SnapshotMeta { last_log_id: Some(last), last_membership },
            snapshot: received.clone(),
        };
        let installed = raft.install_full_snapshot(vote, snapshot).await;
        // The installation has renamed the file, unless this node's log was ahead of the snapshot.
        let _ = received.remove(self.metadata.disk());
        Ok(installed.map_err(|_| "it has stopped")?.vote)
    }

    async fn add(
        &self,
        mut partial: Option<IncomingSnapshot>,
        chunk: SnapshotChunk,
    ) -> Result<SnapshotProgress, Error> {
        let metadata = self.metadata.clone();
        blocking(move || {
            let id = SnapshotId { end_offset: chunk.end_offset, epoch: chunk.epoch };
            let disk = metadata.disk();
            let continued = partial.take_if(|it| {
                it.snapshot_file.id() == id && it.size == chunk.position && 0 < chunk.position
            });
            if let Some(abandoned) = partial {
                let _ = abandoned.snapshot_file.remove(disk);
            }
            let mut incoming = match continued {
                Some(incoming) => incoming,
                None if chunk.position == 0 => {
                    let snapshot_file = SnapshotFile::incoming(metadata.dir(), id);
                    let file = snapshot_file.create(disk)?;
                    IncomingSnapshot { snapshot_file, file, size: 0 }
                }
                None => return Err(Error::Corrupt("a chunk of it is missing".to_owned())),
            };
            incoming.append(&chunk.bytes)?;
            if incoming.size < chunk.size {
                return Ok(SnapshotProgress::Part(incoming));
            }
            incoming.file.sync().map_err(|err| incoming.failed(err))?;
            // The file is checked first, because Raft cannot recover from an installation that fails.
            if !incoming.snapshot_file.is_intact(disk)? {
                let _ = incoming.snapshot_file.remove(disk);
                return Err(Error::Corrupt("it is damaged".to_owned()));
            }
            Ok(SnapshotProgress::All(incoming.snapshot_file.with_tail(chunk.tail)))
        })
        .await
    }

    /// Runs after a peer has refused this node's snapshot. If the file is damaged, a new one is written from the image in memory.
    pub(super) async fn replace_if_damaged(&self, raft: &Raft, snapshot: &Snapshot) {
        let metadata = self.metadata.clone();
        let snapshot_file = snapshot.snapshot.clone();
        if let Ok(false) = blocking(move || snapshot_file.is_intact(metadata.disk())).await {
            error!(
                "this node's snapshot, which another controller needs, is damaged: writing a new one"
            );
            // If Raft has stopped, another task reports that.
            let _ = raft.trigger().snapshot().await;
        }
    }

    pub(super) async fn read_chunk(
        &self,
        vote: Vote,
        snapshot: &Snapshot,
        position: u64,
    ) -> io::Result<SnapshotChunk> {
        let metadata = self.metadata.clone();
        let snapshot_file = snapshot.snapshot.clone();
        let id = snapshot_file.id();
        let read = blocking(move || {
            let (bytes, size) = snapshot_file.part(metadata.disk(), position, CHUNK_SIZE)?;
            let tail = if position + (bytes.len() as u64) < size {
                Bytes::new()
            } else {
                tail::read(metadata.log(), id.end_offset)
            };
            Ok((bytes, size, tail))
        });
        let (bytes, size, tail) = read.await.map_err(io::Error::other)?;
        Ok(SnapshotChunk {
            vote,
            last: snapshot.meta.last_log_id.unwrap_or(log_id(0, 0)),
            membership: snapshot.meta.last_membership.clone(),
            end_offset: id.end_offset,
            epoch: id.epoch,
            size,
            position,
            tail,
            bytes,
        })
    }
}

enum SnapshotProgress {
    Part(IncomingSnapshot),
    All(SnapshotFile),
}

impl IncomingSnapshot {
    fn append(&mut self, bytes: &[u8]) -> Result<(), Error> {
        write_all(&*self.file, &mut [IoSlice::new(bytes)], self.size)
            .map_err(|err| self.failed(err))?;
        self.size += bytes.len() as u64;
        Ok(())
    }

    fn failed(&self, source: io::Error) -> Error {
        self.snapshot_file.failed("write", source)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::quorum::{fixture::Fixture, raft};

    #[tokio::test]
    async fn an_interrupted_transfer_leaves_no_file() {
        let fixture = Fixture::new();
        let metadata = fixture.log.clone();
        let files = || metadata.disk().list(metadata.dir()).unwrap().len();
        let transfer = SnapshotTransfer::new(metadata.clone());
        let before = files();
        let mut partial = None;
        for end_offset in [70, 80] {
            let chunk = SnapshotChunk {
                vote: Vote::new_committed(3, 2),
                last: log_id(3, 40),
                membership: Default::default(),
                end_offset,
                epoch: 3,
                size: 100,
                position: 0,
                tail: Bytes::new(),
                bytes: Bytes::from_static(b"beginning"),
            };
            let Ok(SnapshotProgress::Part(part)) = transfer.add(partial, chunk).await else {
                panic!("the chunk is not the last");
            };
            partial = Some(part);
            assert_eq!(files(), before + 1);
        }
    }

    #[tokio::test]
    async fn a_damaged_snapshot_is_refused_before_raft_sees_it() {
        let fixture = Fixture::new();
        let metadata = fixture.log.clone();
        let raft = raft::start(&fixture.setup.voters, fixture.raft_log.clone(), fixture.state);
        let raft = raft.await.unwrap();
        let transfer = SnapshotTransfer::new(metadata);
        let bytes = Bytes::from_static(b"damaged");
        let chunk = SnapshotChunk {
            vote: Vote::new_committed(3, 2),
            last: log_id(3, 40),
            membership: Default::default(),
            end_offset: 70,
            epoch: 3,
            size: bytes.len() as u64,
            position: 0,
            tail: Bytes::new(),
            bytes,
        };
        let installed =
            tokio::time::timeout(Duration::from_secs(10), transfer.install(&raft, chunk));
        let why = installed.await.expect("a response").unwrap_err();
        assert!(why.contains("damaged"), "{why}");
        assert!(fixture.raft_log.failure().borrow().is_none());
        raft.shutdown().await.unwrap();
    }
}
