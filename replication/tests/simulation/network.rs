//! Requests and their answers, on their way. Any of them may be late, lost or sent again, and one connection may be faster
//! than another.

use std::{fmt, ops::Range};

use bytes::Bytes;
use controller::{
    decisions::{
        brokers::Registration,
        directories::Assignment,
        isr::{IsrProposal, LeaderAndIsr},
        recovery::{self, Intact},
        sessions::Heartbeat,
        witnesses,
    },
    error::Refusal,
};
use kafka_protocol::messages::fetch_response::PartitionData;
use sordini_replication::replica::follower::Wanted;

use crate::controller::BrokerStatus;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Peer {
    /// A broker, and which of its processes.
    Broker(i32, u64),
    Producer(usize),
}

/// Who asked, and the number of the request.
pub(crate) type Sender = (Peer, u64);

#[derive(Clone)]
pub(crate) enum Letter {
    /// To this broker, or to the controller.
    Request(Option<i32>, Sender, Request),
    Answer(Sender, Answer),
}

#[derive(Debug, Clone)]
pub(crate) enum Request {
    Register(Registration, Option<Intact>),
    Heartbeat(Heartbeat, i64, Attachments),
    /// A broker with this epoch wants other in-sync sets.
    AlterPartitions(i64, Vec<IsrProposal>),
    /// A follower with this broker epoch wants these partitions.
    Fetch(i64, Vec<(i32, Wanted)>),
    /// Of a partition, in this leader epoch.
    ListOffsets(i32, i32),
    Produce {
        index: i32,
        records: Bytes,
        acks_all: bool,
    },
}

/// What goes with a heartbeat.
#[derive(Debug, Clone)]
pub(crate) struct Attachments {
    /// The replicas whose directories the controller does not know. The product has a request of its own for them.
    pub(crate) places: Vec<Assignment>,
    pub(crate) logs: recovery::BrokerReport,
    pub(crate) silent: Vec<witnesses::Report>,
}

#[derive(Debug, Clone)]
pub(crate) enum Answer {
    /// `None` while the session of an earlier process is alive.
    Registered(Option<i64>),
    /// `None` if the controller does not know the process.
    Heard(Option<BrokerStatus>),
    Altered(Result<Vec<Result<LeaderAndIsr, Refusal>>, Refusal>),
    Fetched(Vec<PartitionData>),
    /// Where the log begins and ends; `None` if the broker does not lead.
    Offsets(Option<Range<i64>>),
    Produced(Result<i64, Refused>),
    /// The connection was refused, or has ended.
    Lost,
}

/// Why a batch was not acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refused {
    /// It may be written all the same, and may be sent again.
    Later,
    /// The partition does not have what the producer sent before.
    OutOfOrder,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(id, process) => write!(f, "broker {id}.{process}"),
            Self::Producer(at) => write!(f, "producer {at}"),
        }
    }
}

impl fmt::Display for Letter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Request(Some(to), (from, id), request) => {
                write!(f, "{from} -> broker {to}: #{id} {request}")
            }
            Self::Request(None, (from, id), request) => {
                write!(f, "{from} -> controller: #{id} {request}")
            }
            Self::Answer((to, id), answer) => write!(f, "{to} <- #{id} {answer}"),
        }
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Register(it, intact) => {
                write!(f, "register, last epoch {}, {intact:?}", it.previous_epoch)
            }
            Self::Heartbeat(it, ..) if it.wants_shutdown => f.write_str("heartbeat, wants to stop"),
            Self::Heartbeat(it, _, more) => write!(
                f,
                "heartbeat, has metadata {}, {:?} {:?}",
                it.offset, more.logs, more.silent
            ),
            Self::AlterPartitions(_, wishes) => {
                f.write_str("wants in-sync sets")?;
                wishes.iter().try_for_each(|wish| {
                    let isr: Vec<i32> = wish.isr.iter().map(|member| member.broker_id).collect();
                    write!(f, " {}:{isr:?}", wish.index)
                })
            }
            Self::Fetch(_, wanted) => {
                f.write_str("fetch")?;
                wanted.iter().try_for_each(|(index, wanted)| {
                    let (epoch, position) = (wanted.leader_epoch, wanted.position);
                    let (offset, last) = (position.offset, position.last_epoch);
                    write!(f, " {index}@{offset} in epoch {epoch} (last {last})")
                })
            }
            Self::ListOffsets(index, epoch) => write!(f, "bounds of {index} in epoch {epoch}"),
            Self::Produce {
                index, acks_all, ..
            } => {
                let acks = if *acks_all { "all" } else { "1" };
                write!(f, "produce to {index}, acks={acks}")
            }
        }
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fetched(partitions) => {
                f.write_str("fetched")?;
                partitions.iter().try_for_each(|it| {
                    let (index, end) = (it.partition_index, it.high_watermark);
                    let size = it.records.as_ref().map_or(0, Bytes::len);
                    let parted = &it.diverging_epoch;
                    match (it.error_code, parted.epoch) {
                        (0, ..0) => write!(f, " {index}: {size} bytes, watermark {end}"),
                        (0, epoch) => {
                            write!(f, " {index}: epoch {epoch} ends at {}", parted.end_offset)
                        }
                        (code, _) => write!(f, " {index}: error {code}"),
                    }
                })
            }
            other => write!(f, "{other:?}"),
        }
    }
}
