use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::{BufMut, Bytes, BytesMut};
use network::stream::Security;
use openraft::{
    EntryPayload,
    raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest, VoteResponse},
};
use protocol::batch::Builder;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use uuid::Uuid;

use super::{
    Description, MemberLog, State, Timeouts, Voters,
    message::{
        APPEND, ASK, Answer, Bid, ENTRIES_MAX, Echo, Letter, Piece, Reply, Request, SNAPSHOT,
        VERSIONS, VOTE, VoterStatus, common_version, leader_that_sends,
    },
    rules::{Beginning, agreed, beginning, is_within_reach},
    waiting,
};
use crate::quorum::{
    identity::{Identities, Identity},
    log::Base,
    types::{
        Batches, Entry, LogId, Position, StoredMembership, Vote, dynamic_membership, log_id,
        membership_of,
    },
};

const NEWEST: i16 = *VERSIONS.end();

const POSITION: Position = Position {
    epoch: 7,
    end_offset: 130,
};

const CLUSTER: &str = "Epf03KCDRG26zMUBfbeQpw";

#[test]
fn what_is_sent_is_what_arrives() {
    for letter in letters() {
        let body = letter.encode(NEWEST);
        let arrived = Letter::decode(letter.key(), NEWEST, body).unwrap();
        assert_eq!(format!("{arrived:?}"), format!("{letter:?}"));
        arrived.check().unwrap();
    }
    for (key, answer) in answers() {
        let reply = reply(answer);
        let arrived = Echo::decode(key, *VERSIONS.end(), reply.encode(NEWEST));
        assert_eq!(arrived, Ok(Echo::Reply(reply)));
    }
}

/// A released controller gets the bytes that it knows, and nothing that it would misread.
#[test]
fn version_1_has_only_a_quorum_that_never_changes() {
    let ask = letter(Request::Ask(None));
    let head = [&[0, 0, 0, 1, 0, 0, 0, 2, 0, 22], CLUSTER.as_bytes()].concat();
    let voters = [0, 0, 0, 3, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 3];
    assert_eq!(ask.encode(1), [&head[..], &voters, &[0]].concat());
    let snapshot = Letter {
        identities: None,
        ..letter(Request::Snapshot(piece()))
    };
    let arrived = Letter::decode(SNAPSHOT, 1, snapshot.encode(1)).unwrap();
    assert_eq!(format!("{arrived:?}"), format!("{snapshot:?}"));
    assert!(
        !Letter {
            is_dynamic: true,
            ..ask
        }
        .fits(1)
    );
    assert!(!letter(Request::Resign { term: 7 }).fits(1));
}

#[test]
fn what_is_cut_or_goes_on_is_no_message() {
    for letter in letters() {
        let body = letter.encode(NEWEST);
        for size in 0..body.len() {
            assert!(
                Letter::decode(letter.key(), NEWEST, body.slice(..size)).is_err(),
                "{letter:?} cut to {size}"
            );
        }
        let longer = [&body[..], &[0]].concat();
        assert!(Letter::decode(letter.key(), NEWEST, longer.into()).is_err());
        assert!(Letter::decode(18, NEWEST, body).is_err(), "another key");
    }
    for (key, answer) in answers() {
        let body = reply(answer).encode(NEWEST);
        for size in 0..body.len() {
            assert!(Echo::decode(key, *VERSIONS.end(), body.slice(..size)).is_err());
        }
    }
}

/// Any byte may be anything: it is understood or refused, and what is understood can be sent again.
#[test]
fn no_byte_makes_it_panic() {
    for letter in letters() {
        let body = letter.encode(NEWEST);
        for at in 0..body.len() {
            for value in [0, 1, 2, 0x7f, 0x80, 0xff] {
                let mut changed = BytesMut::from(&body[..]);
                changed[at] = value;
                if let Ok(letter) = Letter::decode(letter.key(), NEWEST, changed.freeze()) {
                    let _ = letter.check();
                    letter.encode(NEWEST);
                }
            }
        }
    }
}

#[test]
fn a_size_is_a_claim_and_not_a_reservation() {
    let mut body = BytesMut::new();
    body.put_i32(1);
    body.put_i32(2);
    body.put_u16(0);
    body.put_u32(u32::MAX);
    assert!(Letter::decode(ASK, NEWEST, body.freeze()).is_err());

    let voters: Vec<i32> = (0..100).collect();
    let letter = Letter {
        voters,
        ..letter(Request::Ask(None))
    };
    let err = Letter::decode(ASK, NEWEST, letter.encode(NEWEST)).unwrap_err();
    assert!(err.to_string().contains("more voters"), "{err}");
}

/// Raft would panic, or the metadata log could not go on.
#[test]
fn what_no_voter_can_say_is_refused() {
    let vote = |term, node, committed| Vote {
        committed,
        ..Vote::new(term, node)
    };
    let append = |vote, prev, entries| {
        Request::Append(AppendEntriesRequest {
            vote,
            prev_log_id: prev,
            leader_commit: None,
            entries,
        })
    };
    let entry = |term, index, payload| Entry {
        log_id: log_id(term, index),
        payload,
    };
    let leads = vote(7, 1, true);
    let prev = Some(log_id(6, 41));
    let blank = || entry(7, 42, EntryPayload::Blank);
    assert!(
        is_refused(append(vote(7, 2, true), prev, vec![blank()])),
        "for another"
    );
    assert!(
        is_refused(append(vote(7, 1, false), prev, vec![blank()])),
        "not elected"
    );
    assert!(is_refused(append(vote(0, 1, true), None, vec![])), "term 0");
    assert!(
        is_refused(append(vote(1 << 31, 1, true), None, vec![])),
        "no epoch"
    );
    let of_the_future = entry(8, 42, EntryPayload::Blank);
    assert!(is_refused(append(leads, prev, vec![of_the_future])));
    let of_the_past = entry(5, 42, EntryPayload::Blank);
    assert!(is_refused(append(leads, prev, vec![of_the_past])));
    let gap = entry(7, 43, EntryPayload::Blank);
    assert!(is_refused(append(leads, prev, vec![gap])));
    let garbage = EntryPayload::Normal(Batches(Bytes::from_static(b"garbage")));
    assert!(is_refused(append(leads, prev, vec![entry(7, 42, garbage)])));
    let voters = EntryPayload::Membership(membership_of([1]));
    assert!(is_refused(append(leads, prev, vec![entry(7, 42, voters)])));
    assert!(is_refused(append(
        leads,
        None,
        vec![entry(0, 0, EntryPayload::Blank)]
    )));

    let row = |count| (0..count).map(|at| entry(7, 42 + at as u64, EntryPayload::Blank));
    assert!(!is_refused(append(leads, prev, row(ENTRIES_MAX).collect())));
    assert!(is_refused(append(
        leads,
        prev,
        row(ENTRIES_MAX + 1).collect()
    )));

    let ask = |vote, last| Request::Vote(VoteRequest::new(vote, last));
    assert!(is_refused(ask(vote(7, 2, false), None)));
    assert!(is_refused(ask(vote(7, 1, true), None)));
    assert!(
        is_refused(ask(vote(7, 1, false), Some(log_id(7, 3)))),
        "its own term"
    );

    let piece = |position, size| {
        Request::Snapshot(Piece {
            position,
            size,
            ..piece()
        })
    };
    assert!(is_refused(piece(0, 4)), "larger than all");
    assert!(is_refused(piece(u64::MAX, u64::MAX)));
}

/// Raft would apply entries that are not there.
#[test]
fn a_request_says_nothing_about_what_is_behind_its_entries() {
    let request = |commit, prev, entries: &[LogId]| AppendEntriesRequest {
        vote: Vote::new_committed(7, 1),
        prev_log_id: prev,
        leader_commit: commit,
        entries: Vec::from_iter(entries.iter().map(|id| Entry {
            log_id: *id,
            payload: EntryPayload::Blank,
        })),
    };
    let (prev, last) = (log_id(6, 41), log_id(7, 42));
    for (commit, known) in [
        (Some(log_id(6, 40)), Some(log_id(6, 40))),
        (Some(last), Some(last)),
        (Some(log_id(7, 99)), Some(last)),
        (Some(log_id(5, 99)), Some(last)),
        (None, None),
    ] {
        assert_eq!(agreed(&request(commit, Some(prev), &[last])), known);
    }
    let beyond = Some(log_id(5, 99));
    assert_eq!(agreed(&request(beyond, Some(prev), &[])), Some(prev));
    assert_eq!(agreed(&request(beyond, None, &[])), None);
}

/// There is none after the highest.
#[test]
fn nobody_jumps_to_the_last_of_all_terms() {
    assert!(is_within_reach(0, 1));
    assert!(is_within_reach(7, 100_000));
    assert!(is_within_reach(7, 3));
    assert!(!is_within_reach(7, 0x7fff_ffff));
    assert!(!is_within_reach(7, u64::MAX));
}

/// A large append fills a slow link, so that nothing else of the leader may come through.
#[test]
fn a_part_of_an_append_says_who_sends_it() {
    let frame = |letter: &Letter| {
        let mut frame = BytesMut::new();
        frame.put_i32(1 << 20);
        frame.put_i16(letter.key());
        frame.put_i16(*VERSIONS.end());
        frame.put_i32(7);
        frame.put_i16(3);
        frame.put_slice(b"abc");
        frame.put(letter.encode(NEWEST));
        frame
    };
    let append = frame(&letter(heartbeat()));
    assert_eq!(leader_that_sends(&append), Some(1));
    assert_eq!(leader_that_sends(&append[..21]), Some(1));
    for size in 0..21 {
        assert_eq!(leader_that_sends(&append[..size]), None, "{size}");
    }
    assert_eq!(leader_that_sends(&frame(&letter(Request::Ask(None)))), None);
}

/// Else one process could answer for two voters, and be a majority with the sender.
#[test]
fn a_letter_to_another_voter_is_refused() {
    let voters = second_of_three(None);
    let to = |recipient| Letter {
        recipient,
        ..letter(Request::Ask(None))
    };
    assert_eq!(voters.refusal(&to(2)), None);
    let why = voters.refusal(&to(3)).expect("it is for node 3");
    assert!(why.contains("this is node 2, and not node 3"), "{why}");
    assert!(why.contains("controller.quorum.voters"), "{why}");
}

/// A node of another cluster that asks all the time must not keep this one from beginning.
#[test]
fn a_voter_stays_known_while_a_stranger_with_its_id_asks_too() {
    let voters = second_of_three(None);
    let from = |cluster_id: &str| Letter {
        cluster_id: cluster_id.to_owned(),
        ..letter(Request::Ask(None))
    };
    assert!(!voters.has_heard(1, CLUSTER));
    voters.note_request(&from(CLUSTER));
    voters.note_request(&from(""));
    assert!(voters.has_heard(1, CLUSTER) && voters.has_heard(1, ""));

    // What it keeps is limited.
    for other in 0..100 {
        voters.note_request(&from(&other.to_string()));
    }
    assert!(!voters.has_heard(1, CLUSTER));
    assert!(voters.has_heard(1, "99"));
}

/// A leader steps down when a voter knows a newer epoch, and only then.
#[test]
fn what_another_process_answers_counts_for_nothing() {
    let voters = second_of_three(Some(CLUSTER));
    let newer = |vote| Answer::Append(AppendEntriesResponse::HigherVote(vote));
    let fault = |reply: &Reply| voters.fault(1, &heartbeat(), reply).unwrap_or_default();

    assert_eq!(fault(&reply(newer(Vote::new(8, 3)))), "");
    let of_another_node = Reply {
        sender: 3,
        ..reply(newer(Vote::new(8, 3)))
    };
    assert!(fault(&of_another_node).contains("node 3 answers in its place"));
    let of_another_cluster = |cluster_id: &str| Reply {
        cluster_id: cluster_id.to_owned(),
        ..reply(newer(Vote::new(8, 3)))
    };
    assert!(fault(&of_another_cluster("elsewhere")).contains("belongs to the cluster elsewhere"));
    assert!(fault(&of_another_cluster("")).contains("does not say which cluster"));
    for vote in [Vote::new(8, 4), Vote::new(1 << 31, 3)] {
        let fault = fault(&reply(newer(vote)));
        assert!(fault.contains("that no voter can give"), "{vote}: {fault}");
    }
}

#[tokio::test]
async fn a_process_in_the_place_of_a_voter_is_not_believed() {
    let vote = Vote::new(8, 3);
    let newer = Answer::Append(AppendEntriesResponse::HigherVote(vote));
    let false_voter = Reply {
        sender: 9,
        ..reply(newer)
    };
    let why = answered_with(vec![false_voter.encode(NEWEST)]).await;
    assert!(why.contains("node 9 answers in its place"), "{why}");
}

/// Of two releases that know each other's versions, the newer one goes on in the older one's.
#[tokio::test]
async fn a_voter_that_knows_no_common_version_is_told_from_a_silent_one() {
    assert_eq!(common_version(&(0..=7)), Some(NEWEST));
    assert_eq!(common_version(&(1..=1)), Some(1));
    assert_eq!(common_version(&(NEWEST + 1..=7)), None);
    assert_eq!(common_version(&(0..=0)), None);
    let versions = Bytes::from_static(&[0, 4, 0, 6]);
    let why = answered_with(vec![versions]).await;
    assert!(why.contains("it speaks the versions 4..=6"), "{why}");

    // What is asked in a version that is not known here gets the same.
    let voters = second_of_three(None);
    let request = [
        &ASK.to_be_bytes()[..],
        &[0, 99, 0, 0, 0, 7, 0, 0],
        b"anything",
    ]
    .concat();
    let answer = voters.handle(request.into()).await.unwrap();
    assert_eq!(&answer[..], [0, 0, 0, 8, 0, 0, 0, 7, 0, 1, 0, 3]);
}

/// Why an append fails if the voter answers with these bytes.
async fn answered_with(answers: Vec<Bytes>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let addresses = [(1, address), (2, String::new()), (3, String::new())];
    let cluster_id = Some(CLUSTER.to_owned());
    let voters = Voters::new(
        2,
        cluster_id,
        addresses.into(),
        Timeouts::default(),
        &Security::default(),
    )
    .unwrap();
    voters.lane(1).unwrap().note_sordini();
    let served = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        for answer in answers {
            let size = socket.read_u32().await.unwrap();
            let mut request = vec![0; usize::try_from(size).unwrap()];
            socket.read_exact(&mut request).await.unwrap();
            let size = u32::try_from(4 + answer.len()).unwrap();
            let frame = [&size.to_be_bytes(), &request[4..8], &answer[..]].concat();
            socket.write_all(&frame).await.unwrap();
        }
    };
    let patience = Duration::from_secs(60);
    let (answer, ()) = tokio::join!(voters.ask(1, heartbeat(), patience), served);
    answer.unwrap_err().to_string()
}

fn heartbeat() -> Request {
    Request::Append(AppendEntriesRequest {
        vote: Vote::new_committed(7, 2),
        prev_log_id: None,
        leader_commit: None,
        entries: Vec::new(),
    })
}

/// See the head of `rules`.
#[test]
fn a_voter_without_a_log_promises_what_a_lost_one_may_have_promised() {
    let status = |term, last| VoterStatus {
        term,
        last,
        ..VoterStatus::default()
    };
    let first = Some(LogId::default());
    for (others, term, lost) in [
        // A new cluster: nobody has anything, or an election of the first leader is under way.
        (vec![status(0, None), status(0, None)], 0, None),
        (vec![status(0, first), status(3, first)], 3, None),
        // One is as new as this one. The other knows.
        (
            vec![status(0, None), status(4, Some(log_id(4, 17)))],
            4,
            Some(log_id(4, 17)),
        ),
        // The longest log is not the one with the newest end, and the highest term may be nobody's.
        (
            vec![
                status(9, Some(log_id(2, 99))),
                status(5, Some(log_id(5, 40))),
            ],
            9,
            Some(log_id(5, 40)),
        ),
    ] {
        assert_eq!(beginning(&others), Beginning { term, lost }, "{others:?}");
    }
}

#[test]
fn the_log_says_whom_an_election_waits_for() {
    let full = |index| VoterStatus {
        last: Some(log_id(4, index)),
        ..VoterStatus::default()
    };
    let empty = VoterStatus {
        missing: Some(log_id(4, 17)),
        ..VoterStatus::default()
    };
    let why = |own: &VoterStatus, others: [Option<&VoterStatus>; 2]| {
        let others = others.map(|it| it.cloned());
        waiting::reason(1, own.clone(), BTreeMap::from_iter((2..).zip(others)))
    };
    let alone = why(&full(17), [None, None]).unwrap();
    assert!(alone.contains("[2, 3] do not answer"), "{alone}");
    assert_eq!(why(&full(17), [None, Some(&full(9))]), None);
    assert_eq!(why(&full(17), [None, Some(&empty)]), None);
    let lacking = why(&full(16), [None, Some(&empty)]).unwrap();
    assert!(lacking.contains("the controllers [3] are new"), "{lacking}");
    assert!(lacking.contains("up to entry 17 of epoch 4"), "{lacking}");
    assert!(lacking.contains("[2] do not answer"), "{lacking}");
    assert!(why(&empty, [None, Some(&empty)]).is_some());
}

fn second_of_three(cluster_id: Option<&str>) -> Voters {
    let addresses = (1..=3).map(|id| (id, "127.0.0.1:0".to_owned()));
    let (timeouts, security) = (Timeouts::default(), Security::default());
    let cluster_id = cluster_id.map(str::to_owned);
    Voters::new(2, cluster_id, addresses.collect(), timeouts, &security).unwrap()
}

fn is_refused(request: Request) -> bool {
    let letter = letter(request);
    let arrived = Letter::decode(letter.key(), NEWEST, letter.encode(NEWEST));
    arrived.and_then(|letter| letter.check()).is_err()
}

fn identities() -> Arc<Identities> {
    let journal = Identity {
        generation: 2,
        directory: Uuid::from_u128(7),
    };
    Arc::new(Identities {
        own: Some(journal),
        table: [(1, journal)].into(),
    })
}

fn letter(request: Request) -> Letter {
    Letter {
        identities: Some(identities()),
        sender: 1,
        recipient: 2,
        cluster_id: CLUSTER.to_owned(),
        voters: vec![1, 2, 3],
        is_dynamic: false,
        request,
    }
}

/// As node 1 of the same cluster gives it.
fn reply(answer: Answer) -> Reply {
    Reply {
        identities: Some(identities()),
        sender: 1,
        cluster_id: CLUSTER.to_owned(),
        answer,
    }
}

fn piece() -> Piece {
    Piece {
        vote: Vote::new_committed(7, 1),
        last: log_id(6, 41),
        membership: StoredMembership::new(Some(LogId::default()), membership_of([1, 2, 3])),
        end_offset: 130,
        epoch: 6,
        size: 1000,
        position: 100,
        bytes: Bytes::from_static(b"piece"),
    }
}

fn letters() -> Vec<Letter> {
    let mut batch = Builder::new();
    batch.push(0, None, Some(b"record"), &[]);
    let batch = batch.build().expect("one record").bytes().clone();
    let entry = |term, index, payload| Entry {
        log_id: log_id(term, index),
        payload,
    };
    let entries = vec![
        entry(0, 0, EntryPayload::Membership(membership_of([1, 2, 3]))),
        entry(1, 1, EntryPayload::Blank),
        entry(1, 2, EntryPayload::Normal(Batches(batch))),
        entry(7, 3, EntryPayload::Normal(Batches(Bytes::new()))),
        entry(
            7,
            4,
            EntryPayload::Membership(dynamic_membership([(4, "four:9093".to_owned())].into())),
        ),
    ];
    let requests = [
        Request::Ask(None),
        Request::Ask(Some(Bid { last: None })),
        Request::Ask(Some(Bid {
            last: Some(log_id(6, 41)),
        })),
        Request::Vote(VoteRequest::new(Vote::new(7, 1), Some(log_id(6, 41)))),
        Request::Append(AppendEntriesRequest {
            vote: Vote::new_committed(7, 1),
            prev_log_id: None,
            leader_commit: Some(log_id(7, 2)),
            entries,
        }),
        Request::Append(AppendEntriesRequest {
            vote: Vote::new_committed(7, 1),
            prev_log_id: Some(log_id(7, 3)),
            leader_commit: None,
            entries: Vec::new(),
        }),
        Request::Snapshot(piece()),
        Request::Describe { with_log: true },
        Request::Claim {
            term: 1007,
            position: POSITION,
        },
        Request::Resign { term: 7 },
    ];
    requests.into_iter().map(letter).collect()
}

fn answers() -> Vec<(i16, Answer)> {
    let described = |state| {
        (
            ASK,
            Answer::Describe(Description {
                directory: Uuid::from_u128(9),
                state,
            }),
        )
    };
    let log = MemberLog {
        last: log_id(7, 4),
        position: POSITION,
        base: Base {
            applied: Some(log_id(6, 41)),
            membership: piece().membership,
            end_offset: 100,
        },
    };
    vec![
        (ASK, Answer::Done),
        described(State::Observer),
        described(State::Waiting {
            term: 7,
            position: POSITION,
        }),
        described(State::Member {
            voters: None,
            log: None,
        }),
        described(State::Member {
            voters: Some(vec![1, 4]),
            log: Some(Box::new(log)),
        }),
        (VOTE, Answer::Refused("node 1 belongs elsewhere".to_owned())),
        (ASK, Answer::Ask(VoterStatus::default())),
        (
            ASK,
            Answer::Ask(VoterStatus {
                knows_log: true,
                term: 7,
                last: Some(log_id(6, 41)),
                missing: Some(log_id(6, 43)),
                leader: Some(2),
                yields: true,
            }),
        ),
        (
            VOTE,
            Answer::Vote(VoteResponse::new(
                Vote::new(7, 1),
                Some(log_id(6, 41)),
                true,
            )),
        ),
        (APPEND, Answer::Append(AppendEntriesResponse::Success)),
        (
            APPEND,
            Answer::Append(AppendEntriesResponse::PartialSuccess(Some(log_id(6, 41)))),
        ),
        (APPEND, Answer::Append(AppendEntriesResponse::Conflict)),
        (
            APPEND,
            Answer::Append(AppendEntriesResponse::HigherVote(Vote::new(8, 3))),
        ),
        (SNAPSHOT, Answer::Snapshot(Vote::new_committed(7, 1))),
    ]
}
