use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::{BufMut, Bytes, BytesMut};
use network::stream::ConnectionSecurity;
use openraft::{
    EntryPayload,
    raft::{AppendEntriesRequest, VoteRequest, VoteResponse},
};
use protocol::{
    batch::BatchBuilder,
    extensions::key::{
        QUORUM_APPEND_ENTRIES, QUORUM_CONTROL, QUORUM_INSTALL_SNAPSHOT, QUORUM_VOTE,
    },
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use uuid::Uuid;

use super::{
    message::{
        AppendOutcome, DecodedResponse, ENTRIES_MAX, MemberLog, NodeDescription, PreVoteRequest,
        QuorumRequest, QuorumResponse, ReportedState, RequestBody, RequestHeader, ResponseBody,
        ResponseHeader, SnapshotChunk, VERSIONS, VoterStatus, common_version, sending_leader,
    },
    peers::PeerProgram,
    validation::{check_request, commit_within, is_plausible_term},
};
use crate::quorum::{
    bootstrap::rules::{InitialState, initial_state},
    election::diagnosis,
    identity::{KnownIdentities, LogIdentity},
    log::LogBase,
    node::RaftTimeouts,
    types::{
        Entry, EntryBatches, LogId, MetadataPosition, NO_VOTE, StoredMembership, Vote,
        dynamic_membership, log_id, membership_of,
    },
    voters::QuorumHandle,
};

const NEWEST: i16 = *VERSIONS.end();

const POSITION: MetadataPosition = MetadataPosition { epoch: 7, end_offset: 130 };

const CLUSTER: &str = "Epf03KCDRG26zMUBfbeQpw";

#[test]
fn every_message_survives_a_round_trip() {
    for request in requests() {
        let body = request.encode();
        let decoded = QuorumRequest::decode(request.key(), body).unwrap();
        assert_eq!(format!("{decoded:?}"), format!("{request:?}"));
        check_request(&decoded).unwrap();
    }
    for (key, body) in responses() {
        let response = response(body);
        let decoded = DecodedResponse::decode(key, *VERSIONS.end(), response.encode());
        assert_eq!(decoded, Ok(DecodedResponse::Response(response)));
    }
}

/// Controllers of 0.5.0 send and expect these bytes.
#[test]
fn a_request_has_the_bytes_of_version_4() {
    let status = with_header(request(RequestBody::Status), |it| it.identities = Arc::default());
    let head = [&[0, 0, 0, 1, 0, 0, 0, 2, 0, 22], CLUSTER.as_bytes()].concat();
    let voters = [0, 0, 0, 3, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 3];
    let (is_dynamic, identities, kind) = ([0], [0, 0, 0], [0]);
    assert_eq!(status.encode(), [&head[..], &voters, &is_dynamic, &identities, &kind].concat());
}

#[test]
fn a_truncated_or_overlong_message_is_malformed() {
    for request in requests() {
        let body = request.encode();
        for size in 0..body.len() {
            assert!(
                QuorumRequest::decode(request.key(), body.slice(..size)).is_err(),
                "{request:?} cut to {size}"
            );
        }
        let longer = [&body[..], &[0]].concat();
        assert!(QuorumRequest::decode(request.key(), longer.into()).is_err());
        assert!(QuorumRequest::decode(18, body).is_err(), "another key");
    }
    for (key, body) in responses() {
        let body = response(body).encode();
        for size in 0..body.len() {
            assert!(DecodedResponse::decode(key, *VERSIONS.end(), body.slice(..size)).is_err());
        }
    }
}

/// A corrupted request is either decoded or refused, and one that is decoded can be encoded again.
#[test]
fn no_corrupted_byte_causes_a_panic() {
    for request in requests() {
        let body = request.encode();
        for at in 0..body.len() {
            for value in [0, 1, 2, 0x7f, 0x80, 0xff] {
                let mut changed = BytesMut::from(&body[..]);
                changed[at] = value;
                if let Ok(request) = QuorumRequest::decode(request.key(), changed.freeze()) {
                    let _ = check_request(&request);
                    request.encode();
                }
            }
        }
    }
}

#[test]
fn a_count_is_checked_before_memory_is_allocated() {
    let mut body = BytesMut::new();
    body.put_i32(1);
    body.put_i32(2);
    body.put_u16(0);
    body.put_u32(u32::MAX);
    assert!(QuorumRequest::decode(QUORUM_CONTROL, body.freeze()).is_err());

    let voters: Vec<i32> = (0..100).collect();
    let request = with_header(request(RequestBody::Status), |it| it.voters = voters);
    let err = QuorumRequest::decode(QUORUM_CONTROL, request.encode()).unwrap_err();
    assert!(err.to_string().contains("more voters"), "{err}");
}

/// These requests would make openraft panic, or could not be applied to the metadata log.
#[test]
fn a_request_that_no_correct_voter_sends_is_refused() {
    let vote = |term, node, committed| Vote { committed, ..Vote::new(term, node) };
    let append = |vote, prev, entries| {
        RequestBody::AppendEntries(AppendEntriesRequest {
            vote,
            prev_log_id: prev,
            leader_commit: None,
            entries,
        })
    };
    let entry = |term, index, payload| Entry { log_id: log_id(term, index), payload };
    let valid = vote(7, 1, true);
    let prev = Some(log_id(6, 41));
    let blank = || entry(7, 42, EntryPayload::Blank);
    assert!(is_refused(append(vote(7, 2, true), prev, vec![blank()])), "a vote for another node");
    assert!(is_refused(append(vote(7, 1, false), prev, vec![blank()])), "not elected");
    assert!(is_refused(append(vote(0, 1, true), None, vec![])), "term 0");
    assert!(is_refused(append(vote(1 << 31, 1, true), None, vec![])), "no epoch");
    let of_later_term = entry(8, 42, EntryPayload::Blank);
    assert!(is_refused(append(valid, prev, vec![of_later_term])));
    let of_earlier_term = entry(5, 42, EntryPayload::Blank);
    assert!(is_refused(append(valid, prev, vec![of_earlier_term])));
    let gap = entry(7, 43, EntryPayload::Blank);
    assert!(is_refused(append(valid, prev, vec![gap])));
    let garbage = EntryPayload::Normal(EntryBatches(Bytes::from_static(b"garbage")));
    assert!(is_refused(append(valid, prev, vec![entry(7, 42, garbage)])));
    let voters = EntryPayload::Membership(membership_of([1]));
    assert!(is_refused(append(valid, prev, vec![entry(7, 42, voters)])));
    assert!(is_refused(append(valid, None, vec![entry(0, 0, EntryPayload::Blank)])));

    let blanks = |count| (0..count).map(|at| entry(7, 42 + at as u64, EntryPayload::Blank));
    assert!(!is_refused(append(valid, prev, blanks(ENTRIES_MAX).collect())));
    assert!(is_refused(append(valid, prev, blanks(ENTRIES_MAX + 1).collect())));

    let status = |vote, last| RequestBody::Vote(VoteRequest::new(vote, last));
    assert!(is_refused(status(vote(7, 2, false), None)));
    assert!(is_refused(status(vote(7, 1, true), None)));
    assert!(is_refused(status(vote(7, 1, false), Some(log_id(7, 3)))), "its own term");

    let chunk =
        |position, size| RequestBody::InstallSnapshot(SnapshotChunk { position, size, ..chunk() });
    assert!(is_refused(chunk(0, 4)), "larger than the snapshot");
    assert!(is_refused(chunk(u64::MAX, u64::MAX)));
}

/// Otherwise openraft would apply entries that it does not have.
#[test]
fn the_commit_index_is_capped_at_the_last_entry_of_the_request() {
    let request = |commit, prev, entries: &[LogId]| AppendEntriesRequest {
        vote: Vote::new_committed(7, 1),
        prev_log_id: prev,
        leader_commit: commit,
        entries: Vec::from_iter(
            entries.iter().map(|id| Entry { log_id: *id, payload: EntryPayload::Blank }),
        ),
    };
    let prev = log_id(6, 41);
    let last = log_id(7, 42);
    for (commit, known) in [
        (Some(log_id(6, 40)), Some(log_id(6, 40))),
        (Some(last), Some(last)),
        (Some(log_id(7, 99)), Some(last)),
        (Some(log_id(5, 99)), Some(last)),
        (None, None),
    ] {
        assert_eq!(commit_within(&request(commit, Some(prev), &[last])), known);
    }
    let beyond = Some(log_id(5, 99));
    assert_eq!(commit_within(&request(beyond, Some(prev), &[])), Some(prev));
    assert_eq!(commit_within(&request(beyond, None, &[])), None);
}

/// No election could follow the highest term.
#[test]
fn a_term_far_ahead_is_implausible() {
    assert!(is_plausible_term(0, 1));
    assert!(is_plausible_term(7, 100_000));
    assert!(is_plausible_term(7, 3));
    assert!(!is_plausible_term(7, 0x7fff_ffff));
    assert!(!is_plausible_term(7, u64::MAX));
}

/// A large append fills a slow link, so that the leader's heartbeats may not get through.
#[test]
fn a_partial_append_identifies_its_sender() {
    let frame = |request: &QuorumRequest| {
        let mut frame = BytesMut::new();
        frame.put_i32(1 << 20);
        frame.put_i16(request.key());
        frame.put_i16(*VERSIONS.end());
        frame.put_i32(7);
        frame.put_i16(3);
        frame.put_slice(b"abc");
        frame.put(request.encode());
        frame
    };
    let append = frame(&request(heartbeat()));
    assert_eq!(sending_leader(&append), Some(1));
    assert_eq!(sending_leader(&append[..21]), Some(1));
    for size in 0..21 {
        assert_eq!(sending_leader(&append[..size]), None, "{size}");
    }
    assert_eq!(sending_leader(&frame(&request(RequestBody::Status))), None);
}

/// Otherwise one process could respond for two voters, and be a majority with the sender.
#[test]
fn a_request_for_another_voter_is_refused() {
    let voters = second_of_three(None);
    let to = |recipient| with_header(request(RequestBody::Status), |it| it.recipient = recipient);
    assert_eq!(voters.server.check_header(&to(2)), Ok(()));
    let why = voters.server.check_header(&to(3)).unwrap_err();
    assert!(why.contains("this is node 2, and not node 3"), "{why}");
    assert!(why.contains("controller.quorum.voters"), "{why}");
}

/// A node of another cluster that sends requests all the time must not keep this cluster from starting.
#[test]
fn a_voter_stays_known_while_another_cluster_uses_its_id() {
    let voters = second_of_three(None);
    assert!(!voters.peers.has_sent_request(1, CLUSTER));
    voters.peers.note_request(1, CLUSTER);
    voters.peers.note_request(1, "");
    assert!(voters.peers.has_sent_request(1, CLUSTER) && voters.peers.has_sent_request(1, ""));

    // Only a limited number of cluster ids is remembered.
    for other in 0..100 {
        voters.peers.note_request(1, &other.to_string());
    }
    assert!(!voters.peers.has_sent_request(1, CLUSTER));
    assert!(voters.peers.has_sent_request(1, "99"));
}

/// A leader steps down when a voter knows a newer epoch, and only then.
#[test]
fn a_response_from_another_process_is_ignored() {
    let voters = second_of_three(Some(CLUSTER));
    let newer = |vote| ResponseBody::AppendEntries(AppendOutcome::HigherVote(vote));
    let fault = |response: &QuorumResponse| {
        voters.client.check_response(1, &heartbeat(), response).err().unwrap_or_default()
    };

    assert_eq!(fault(&response(newer(Vote::new(8, 3)))), "");
    let refusal = ResponseBody::Vote(VoteResponse::new(NO_VOTE, None, false));
    assert_eq!(fault(&response(refusal)), "", "a voter of 0.5.0 that has never voted");
    let of_another_node = response_from(3, CLUSTER, newer(Vote::new(8, 3)));
    assert!(fault(&of_another_node).contains("node 3 responds at its address"));
    let of_another_cluster =
        |cluster_id: &str| response_from(1, cluster_id, newer(Vote::new(8, 3)));
    assert!(fault(&of_another_cluster("other")).contains("belongs to the cluster other"));
    assert!(fault(&of_another_cluster("")).contains("has no cluster id"));
    for vote in [Vote::new(8, 4), Vote::new(1 << 31, 3)] {
        let fault = fault(&response(newer(vote)));
        assert!(fault.contains("that no voter can give"), "{vote}: {fault}");
    }
}

#[tokio::test]
async fn a_response_from_the_wrong_node_fails_the_request() {
    let vote = Vote::new(8, 3);
    let newer = ResponseBody::AppendEntries(AppendOutcome::HigherVote(vote));
    let false_voter = response_from(9, CLUSTER, newer);
    let why = error_after(vec![false_voter.encode()]).await;
    assert!(why.contains("node 9 responds at its address"), "{why}");
}

/// If two releases have a version in common, the newer release falls back to it.
#[tokio::test]
async fn a_voter_without_a_common_version_is_reported_as_such() {
    assert_eq!(common_version(&(0..=7)), Some(NEWEST));
    assert_eq!(common_version(&(1..=4)), Some(4));
    assert_eq!(common_version(&(NEWEST + 1..=7)), None);
    assert_eq!(common_version(&(1..=3)), None);
    let versions = Bytes::from_static(&[0, 5, 0, 6]);
    let why = error_after(vec![versions]).await;
    assert!(why.contains("it supports the versions 5..=6"), "{why}");

    // A request in an unsupported version gets the same response.
    let voters = second_of_three(None);
    let request =
        [&QUORUM_CONTROL.to_be_bytes()[..], &[0, 99, 0, 0, 0, 7, 0, 0], b"anything"].concat();
    let body = voters.handle(request.into()).await.unwrap();
    assert_eq!(&body[..], [0, 0, 0, 8, 0, 0, 0, 7, 0, 4, 0, 4]);
}

/// The error of an append if the voter responds with these bytes.
async fn error_after(responses: Vec<Bytes>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let addresses = [(1, address), (2, String::new()), (3, String::new())];
    let cluster_id = Some(CLUSTER.to_owned());
    let voters = QuorumHandle::new(
        2,
        cluster_id,
        addresses.into(),
        RaftTimeouts::default(),
        &ConnectionSecurity::default(),
    )
    .unwrap();
    voters.peers.get(1).unwrap().set_program(Some(PeerProgram::Sordini));
    let served = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        for body in responses {
            let size = socket.read_u32().await.unwrap();
            let mut request = vec![0; usize::try_from(size).unwrap()];
            socket.read_exact(&mut request).await.unwrap();
            let size = u32::try_from(4 + body.len()).unwrap();
            let frame = [&size.to_be_bytes(), &request[4..8], &body[..]].concat();
            socket.write_all(&frame).await.unwrap();
        }
    };
    let timeout = Duration::from_secs(60);
    let (body, ()) = tokio::join!(voters.client.send(1, heartbeat(), timeout), served);
    body.unwrap_err().to_string()
}

fn heartbeat() -> RequestBody {
    RequestBody::AppendEntries(AppendEntriesRequest {
        vote: Vote::new_committed(7, 2),
        prev_log_id: None,
        leader_commit: None,
        entries: Vec::new(),
    })
}

/// See the head of `bootstrap::rules`.
#[test]
fn a_voter_without_a_log_promises_what_a_lost_one_may_have_promised() {
    let status = |term, last_log_id| VoterStatus { term, last_log_id, ..VoterStatus::default() };
    let first = Some(log_id(0, 0));
    for (others, term, lost_end) in [
        // A new cluster: no voter has a log, or an election of the first leader is under way.
        (vec![status(0, None), status(0, None)], 0, None),
        (vec![status(0, first), status(3, first)], 3, None),
        // One other voter has no log either. The third has one.
        (vec![status(0, None), status(4, Some(log_id(4, 17)))], 4, Some(log_id(4, 17))),
        // The longest log is not the one with the newest end, and the highest term may have had no leader.
        (
            vec![status(9, Some(log_id(2, 99))), status(5, Some(log_id(5, 40)))],
            9,
            Some(log_id(5, 40)),
        ),
    ] {
        assert_eq!(initial_state(&others), InitialState { term, lost_end }, "{others:?}");
    }
}

#[test]
fn the_diagnosis_names_the_voters_that_an_election_waits_for() {
    let full =
        |index| VoterStatus { last_log_id: Some(log_id(4, index)), ..VoterStatus::default() };
    let empty = VoterStatus { lost_end: Some(log_id(4, 17)), ..VoterStatus::default() };
    let why = |own: &VoterStatus, others: [Option<&VoterStatus>; 2]| {
        let others = others.map(|it| it.cloned());
        diagnosis::obstacle(1, own.clone(), BTreeMap::from_iter((2..).zip(others)))
    };
    let alone = why(&full(17), [None, None]).unwrap();
    assert!(alone.contains("[2, 3] do not respond"), "{alone}");
    assert_eq!(why(&full(17), [None, Some(&full(9))]), None);
    assert_eq!(why(&full(17), [None, Some(&empty)]), None);
    let lacking = why(&full(16), [None, Some(&empty)]).unwrap();
    assert!(lacking.contains("the controllers [3] are new"), "{lacking}");
    assert!(lacking.contains("up to entry 17 of epoch 4"), "{lacking}");
    assert!(lacking.contains("[2] do not respond"), "{lacking}");
    assert!(why(&empty, [None, Some(&empty)]).is_some());
}

fn second_of_three(cluster_id: Option<&str>) -> QuorumHandle {
    let addresses = (1..=3).map(|id| (id, "127.0.0.1:0".to_owned()));
    let timeouts = RaftTimeouts::default();
    let security = ConnectionSecurity::default();
    let cluster_id = cluster_id.map(str::to_owned);
    QuorumHandle::new(2, cluster_id, addresses.collect(), timeouts, &security).unwrap()
}

fn is_refused(body: RequestBody) -> bool {
    let request = request(body);
    let decoded = QuorumRequest::decode(request.key(), request.encode());
    decoded.and_then(|request| check_request(&request)).is_err()
}

fn identities() -> Arc<KnownIdentities> {
    let journal = LogIdentity { generation: 2, directory: Uuid::from_u128(7) };
    Arc::new(KnownIdentities { own: Some(journal), table: [(1, journal)].into() })
}

fn request(body: RequestBody) -> QuorumRequest {
    let header = RequestHeader {
        identities: identities(),
        sender: 1,
        recipient: 2,
        cluster_id: CLUSTER.to_owned(),
        voters: vec![1, 2, 3],
        is_dynamic: false,
    };
    QuorumRequest { header, body }
}

/// A response from node 1 of the same cluster.
fn response(body: ResponseBody) -> QuorumResponse {
    response_from(1, CLUSTER, body)
}

fn response_from(sender: i32, cluster_id: &str, body: ResponseBody) -> QuorumResponse {
    let header =
        ResponseHeader { identities: identities(), sender, cluster_id: cluster_id.to_owned() };
    QuorumResponse { header, body }
}

fn with_header(
    mut request: QuorumRequest,
    change: impl FnOnce(&mut RequestHeader),
) -> QuorumRequest {
    change(&mut request.header);
    request
}

fn chunk() -> SnapshotChunk {
    SnapshotChunk {
        vote: Vote::new_committed(7, 1),
        last: log_id(6, 41),
        membership: StoredMembership::new(Some(log_id(0, 0)), membership_of([1, 2, 3])),
        end_offset: 130,
        epoch: 6,
        size: 1000,
        position: 100,
        tail: Bytes::from_static(b"tail"),
        bytes: Bytes::from_static(b"chunk"),
    }
}

fn requests() -> Vec<QuorumRequest> {
    let mut batch = BatchBuilder::new();
    batch.push(0, None, Some(b"record"), &[]);
    let batch = batch.build().expect("one record").bytes().clone();
    let entry = |term, index, payload| Entry { log_id: log_id(term, index), payload };
    let entries = vec![
        entry(0, 0, EntryPayload::Membership(membership_of([1, 2, 3]))),
        entry(1, 1, EntryPayload::Blank),
        entry(1, 2, EntryPayload::Normal(EntryBatches(batch))),
        entry(7, 3, EntryPayload::Normal(EntryBatches(Bytes::new()))),
        entry(
            7,
            4,
            EntryPayload::Membership(dynamic_membership([(4, "four:9093".to_owned())].into())),
        ),
    ];
    let requests = [
        RequestBody::Status,
        RequestBody::PreVote(PreVoteRequest { last_log_id: None }),
        RequestBody::PreVote(PreVoteRequest { last_log_id: Some(log_id(6, 41)) }),
        RequestBody::Vote(VoteRequest::new(Vote::new(7, 1), Some(log_id(6, 41)))),
        RequestBody::AppendEntries(AppendEntriesRequest {
            vote: Vote::new_committed(7, 1),
            prev_log_id: None,
            leader_commit: Some(log_id(7, 2)),
            entries,
        }),
        RequestBody::AppendEntries(AppendEntriesRequest {
            vote: Vote::new_committed(7, 1),
            prev_log_id: Some(log_id(7, 3)),
            leader_commit: None,
            entries: Vec::new(),
        }),
        RequestBody::InstallSnapshot(chunk()),
        RequestBody::Describe { with_log: true },
        RequestBody::TakeoverVote { term: 1007, position: POSITION },
        RequestBody::Resign { term: 7 },
    ];
    requests.into_iter().map(request).collect()
}

fn responses() -> Vec<(i16, ResponseBody)> {
    let described = |state| {
        (
            QUORUM_CONTROL,
            ResponseBody::Describe(NodeDescription { directory: Uuid::from_u128(9), state }),
        )
    };
    let log = MemberLog {
        last: log_id(7, 4),
        position: POSITION,
        base: LogBase {
            applied: Some(log_id(6, 41)),
            membership: chunk().membership,
            end_offset: 100,
        },
    };
    vec![
        (QUORUM_CONTROL, ResponseBody::Accepted),
        described(ReportedState::Observer),
        described(ReportedState::Waiting { term: 7, position: POSITION }),
        described(ReportedState::Member { voters: None, log: None }),
        described(ReportedState::Member { voters: Some(vec![1, 4]), log: Some(Box::new(log)) }),
        (QUORUM_VOTE, ResponseBody::Refused("node 1 belongs to another cluster".to_owned())),
        (QUORUM_CONTROL, ResponseBody::Status(VoterStatus::default())),
        (
            QUORUM_CONTROL,
            ResponseBody::Status(VoterStatus {
                has_opened_log: true,
                term: 7,
                last_log_id: Some(log_id(6, 41)),
                lost_end: Some(log_id(6, 43)),
                leader: Some(2),
                is_pre_vote_granted: true,
            }),
        ),
        (
            QUORUM_VOTE,
            ResponseBody::Vote(VoteResponse::new(Vote::new(7, 1), Some(log_id(6, 41)), true)),
        ),
        (QUORUM_APPEND_ENTRIES, ResponseBody::AppendEntries(AppendOutcome::Success)),
        (QUORUM_APPEND_ENTRIES, ResponseBody::AppendEntries(AppendOutcome::Conflict)),
        (
            QUORUM_APPEND_ENTRIES,
            ResponseBody::AppendEntries(AppendOutcome::HigherVote(Vote::new(8, 3))),
        ),
        (QUORUM_INSTALL_SNAPSHOT, ResponseBody::InstallSnapshot(Vote::new_committed(7, 1))),
    ]
}
