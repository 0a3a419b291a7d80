//! A checkpoint on its way from the leader to a voter that lags too far behind, or is new.
//!
//! It comes in pieces, in their order. When it is whole, Raft puts it in the place of what the voter had. Only the leader
//! sends one, so there is one at a time.

use std::{
    io::{self, IoSlice},
    sync::Arc,
};

use bytes::Bytes;
use openraft::{Snapshot, SnapshotMeta};
use storage::disk::{File, write_all};
use tokio::sync::{Mutex, Semaphore};
use tracing::{error, info};

use super::message::{Answer, Piece};
use crate::{
    blocking::blocking,
    error::Error,
    metadata::{
        checkpoint::{Checkpoint, SnapshotId},
        log::MetadataLog,
    },
    quorum::types::{Raft, TypeConfig, Vote},
};

const LOG: &str = "sordini_replication::controller::voters::reception";

/// What a request carries of a checkpoint.
const PIECE_SIZE: usize = 1 << 20;

pub(super) struct Reception {
    metadata: Arc<MetadataLog>,
    incoming: Mutex<Option<Incoming>>,
    /// A transfer that begins again must not replace the file while Raft installs it.
    taking: Semaphore,
}

/// What has come of a checkpoint.
struct Incoming {
    checkpoint: Checkpoint,
    file: Arc<dyn File>,
    size: u64,
}

impl Reception {
    pub(super) fn new(metadata: Arc<MetadataLog>) -> Reception {
        Reception {
            metadata,
            incoming: Mutex::default(),
            taking: Semaphore::new(1),
        }
    }

    /// Takes a piece. Returns the checkpoint with its last one, and otherwise the response to the piece.
    pub(super) async fn receive(&self, piece: Piece) -> Result<Checkpoint, Answer> {
        let vote = piece.vote;
        let mut incoming = self.incoming.lock().await;
        match self.add(incoming.take(), piece).await {
            Ok(Received::All(checkpoint)) => Ok(checkpoint),
            Ok(Received::Part(so_far)) => {
                *incoming = Some(so_far);
                Err(Answer::Snapshot(vote))
            }
            Err(err) => Err(Answer::Refused(format!(
                "it cannot take a checkpoint: {err}"
            ))),
        }
    }

    /// Takes a piece, and gives the whole checkpoint to Raft with the last one.
    pub(super) async fn take(&self, raft: &Raft, piece: Piece) -> Answer {
        let _alone = self.taking.acquire().await;
        let (vote, last, last_membership) = (piece.vote, piece.last, piece.membership.clone());
        let received = match self.receive(piece).await {
            Ok(checkpoint) => checkpoint,
            Err(response) => return response,
        };
        info!(
            target: LOG,
            end_offset = received.end_offset,
            "the metadata comes as a checkpoint from the leader"
        );
        let snapshot = Snapshot {
            meta: SnapshotMeta {
                last_log_id: Some(last),
                last_membership,
                snapshot_id: received.name(),
            },
            snapshot: Box::new(received.clone()),
        };
        let installed = raft.install_full_snapshot(vote, snapshot).await;
        // It has got its name, unless this node had more already.
        let _ = received.remove(self.metadata.disk());
        match installed {
            Ok(response) => Answer::Snapshot(response.vote),
            Err(_) => Answer::Refused("it has stopped".to_owned()),
        }
    }

    async fn add(&self, mut so_far: Option<Incoming>, piece: Piece) -> Result<Received, Error> {
        let metadata = self.metadata.clone();
        blocking(move || {
            let id = SnapshotId {
                end_offset: piece.end_offset,
                epoch: piece.epoch,
            };
            let disk = metadata.disk();
            let continued = so_far.take_if(|it| {
                it.checkpoint.id() == id && it.size == piece.position && 0 < piece.position
            });
            if let Some(abandoned) = so_far {
                let _ = abandoned.checkpoint.remove(disk);
            }
            let mut incoming = match continued {
                Some(incoming) => incoming,
                None if piece.position == 0 => {
                    let checkpoint = Checkpoint::arriving(metadata.dir(), id);
                    let file = checkpoint.create(disk)?;
                    Incoming {
                        checkpoint,
                        file,
                        size: 0,
                    }
                }
                None => return Err(Error::Corrupt("a piece of it is missing".to_owned())),
            };
            incoming.append(&piece.bytes)?;
            if incoming.size < piece.size {
                return Ok(Received::Part(incoming));
            }
            incoming.file.sync().map_err(|err| incoming.failed(err))?;
            // Raft cannot go on without one that it has begun to install.
            if !incoming.checkpoint.is_whole(disk)? {
                let _ = incoming.checkpoint.remove(disk);
                return Err(Error::Corrupt("it is damaged".to_owned()));
            }
            Ok(Received::All(incoming.checkpoint))
        })
        .await
    }

    /// A voter has refused this node's checkpoint. If the file is damaged, a new one is written from the image in memory.
    pub(super) async fn mend(&self, raft: &Raft, snapshot: &Snapshot<TypeConfig>) {
        let (metadata, checkpoint) = (self.metadata.clone(), snapshot.snapshot.clone());
        if let Ok(false) = blocking(move || checkpoint.is_whole(metadata.disk())).await {
            error!(
                target: LOG,
                "the checkpoint that another controller needs is damaged here: writing a new one"
            );
            // If Raft has ended, that is told elsewhere.
            let _ = raft.trigger().snapshot().await;
        }
    }

    /// A piece of what this node sends.
    pub(super) async fn piece(
        &self,
        vote: Vote,
        snapshot: &Snapshot<TypeConfig>,
        position: u64,
    ) -> io::Result<Piece> {
        let (metadata, checkpoint) = (self.metadata.clone(), snapshot.snapshot.clone());
        let id = checkpoint.id();
        let read = blocking(move || checkpoint.part(metadata.disk(), position, PIECE_SIZE));
        let (bytes, size): (Bytes, u64) = read.await.map_err(io::Error::other)?;
        Ok(Piece {
            vote,
            last: snapshot.meta.last_log_id.unwrap_or_default(),
            membership: snapshot.meta.last_membership.clone(),
            end_offset: id.end_offset,
            epoch: id.epoch,
            size,
            position,
            bytes,
        })
    }
}

enum Received {
    Part(Incoming),
    All(Checkpoint),
}

impl Incoming {
    fn append(&mut self, bytes: &[u8]) -> Result<(), Error> {
        write_all(&*self.file, &mut [IoSlice::new(bytes)], self.size)
            .map_err(|err| self.failed(err))?;
        self.size += bytes.len() as u64;
        Ok(())
    }

    fn failed(&self, source: io::Error) -> Error {
        self.checkpoint.failed("write", source)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::quorum::{fixture::Stage, raft, types::log_id};

    #[tokio::test]
    async fn a_transfer_that_has_broken_off_leaves_no_file() {
        let stage = Stage::set();
        let metadata = stage.log.clone();
        let files = || metadata.disk().list(metadata.dir()).unwrap().len();
        let reception = Reception::new(metadata.clone());
        let (before, mut so_far) = (files(), None);
        for end_offset in [70, 80] {
            let piece = Piece {
                vote: Vote::new_committed(3, 2),
                last: log_id(3, 40),
                membership: Default::default(),
                end_offset,
                epoch: 3,
                size: 100,
                position: 0,
                bytes: Bytes::from_static(b"beginning"),
            };
            let Ok(Received::Part(part)) = reception.add(so_far, piece).await else {
                panic!("a part of a checkpoint is taken");
            };
            so_far = Some(part);
            assert_eq!(files(), before + 1);
        }
    }

    #[tokio::test]
    async fn a_damaged_checkpoint_is_refused_before_raft_hears_of_it() {
        let stage = Stage::set();
        let metadata = stage.log.clone();
        let raft = raft::start(&stage.setup.voters, stage.raft_log.clone(), stage.state);
        let raft = raft.await.unwrap();
        let reception = Reception::new(metadata);
        let bytes = Bytes::from_static(b"damaged");
        let piece = Piece {
            vote: Vote::new_committed(3, 2),
            last: log_id(3, 40),
            membership: Default::default(),
            end_offset: 70,
            epoch: 3,
            size: bytes.len() as u64,
            position: 0,
            bytes,
        };
        let answer = tokio::time::timeout(Duration::from_secs(10), reception.take(&raft, piece));
        match answer.await.expect("an answer") {
            Answer::Refused(why) => assert!(why.contains("damaged"), "{why}"),
            other => panic!("{other:?}"),
        }
        assert!(stage.raft_log.failure().borrow().is_none());
        raft.shutdown().await.unwrap();
    }
}
