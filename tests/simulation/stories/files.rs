//! Files as people damage them: emptied, cut, removed, restored by hand, or copied from a running node.

use std::{path::Path, time::Duration};

use protocol::batch::{BatchHeader, HEADER_SIZE};
use simulator::pause;

use super::{
    cluster::{Cluster, THREE, connect, metric},
    copies::stop,
    is_logged,
    repairs::{read, restart, volume, write},
    simulate, until_logged,
};
use crate::{
    common::{
        batch,
        roaming::{are_in_sync, leader},
        share::{ACCEPT, Member},
        wait::{until, until_equal},
    },
    disk::Volume,
    node::Roles,
};

const ONE: Roles = Roles::combined(&[1]);

const COMPACTED: [(&str, &str); 4] = [
    ("segment.ms", "500"),
    ("cleanup.policy", "compact"),
    ("min.cleanable.dirty.ratio", "0"),
    // The segments are not merged.
    ("segment.index.bytes", "36"),
];

const PLAIN: [(&str, &str); 1] = [("segment.ms", "500")];

#[test]
fn an_emptied_segment_is_repaired_and_no_record_is_skipped() {
    simulate(|| {
        for configs in [&PLAIN[..], &COMPACTED] {
            check_repair(configs, 1, |volume, path| volume.cut(path, Some(0)));
        }
    });
}

#[test]
fn a_segment_without_its_last_batch_is_repaired() {
    simulate(|| {
        for configs in [&PLAIN[..], &COMPACTED] {
            check_repair(configs, 1, |volume, path| {
                let bytes = volume.bytes(path).unwrap();
                let next = |at: &usize| {
                    Some(at + BatchHeader::parse(&bytes[*at..]).unwrap().size)
                        .filter(|it| *it < bytes.len())
                };
                volume.cut(path, std::iter::successors(Some(0), next).last());
            });
        }
    });
}

#[test]
fn a_removed_segment_is_repaired_even_if_it_was_the_first() {
    simulate(|| {
        for (configs, at) in [(&PLAIN[..], 0), (&PLAIN, 1), (&COMPACTED, 0)] {
            check_repair(configs, at, |volume, path| {
                for suffix in ["log", "index", "timeindex", "snapshot"] {
                    let path = path.with_extension(suffix);
                    volume.bytes(&path).inspect(|_| volume.cut(&path, None));
                }
            });
        }
    });
}

#[test]
fn a_lone_node_names_the_offsets_of_its_lost_newest_segment() {
    simulate(|| {
        let mut cluster = filled(ONE, &PLAIN);
        for (size, offsets) in
            [(Some(0), "from_offset=20 to_offset=25"), (None, "from_offset=15 to_offset=20")]
        {
            restart(&mut cluster, 1, |cluster| {
                let volume = volume(cluster, 1);
                let mut files = volume.files("t-0", "log");
                if size.is_none() {
                    volume.cut(&files.pop().unwrap(), None);
                }
                volume.cut(files.last().unwrap(), size);
            });
            until_logged(&[1], offsets);
            until_equal(|| metric(1, "sordini_scrub_found_total"), Some(1.0));
        }
        restart(&mut cluster, 1, |_| ());
        pause(Duration::from_secs(1));
        assert_eq!(metric(1, "sordini_scrub_found_total"), Some(0.0));
    });
}

#[test]
fn a_node_warns_of_a_share_group_that_has_accepted_a_lost_record() {
    simulate(|| {
        let mut cluster = Cluster::start(ONE);
        connect(1).create_topic("t", 1);
        let mut member = Member::open_on(connect(1), "a");
        member.fetch(0, &[]);
        connect(1).produce("t", 0, batch(&["0"]));
        assert_eq!(member.records(), [(0, 0, 1)]);
        assert_eq!(member.tell(0, &[(0, 0, ACCEPT)]), 0);
        restart(&mut cluster, 1, |cluster| {
            let volume = volume(cluster, 1);
            volume.cut(&volume.files("t-0", "log")[0], Some(0));
        });
        Member::open_on(connect(1), "b").fetch(1000, &[]);
        until_logged(&[1], "group_offset=1 start_offset=0");
    });
}

#[test]
fn a_torn_snapshot_is_made_again_and_blames_no_disk() {
    simulate(|| {
        let mut cluster = filled(ONE, &PLAIN);
        let volume = volume(&cluster, 1);
        let paths = volume.files("t-0", "snapshot");
        let whole = volume.bytes(&paths[0]).unwrap();
        restart(&mut cluster, 1, |_| {
            volume.cut(&paths[0], Some(0));
            volume.cut(&paths[1], Some(whole.len() - 1));
            volume.overwrite(&paths[2], &vec![0; whole.len()]);
        });
        // The first pass of the scrub begins after a minute.
        pause(Duration::from_secs(60));
        until(|| paths[..3].iter().all(|it| volume.bytes(it).as_ref() == Some(&whole)));
        pause(Duration::from_secs(1));
        assert_eq!(metric(1, "sordini_scrub_found_total"), Some(0.0));
    });
}

#[test]
fn a_file_that_is_restored_by_hand_is_intact_without_a_restart() {
    simulate(|| {
        let mut cluster = filled(ONE, &PLAIN);
        let (volume, written) = (volume(&cluster, 1), read(&cluster, "t"));
        let paths = volume.files("t-0", "log");
        let backups = [1, 2, 4].map(|at| (&paths[at], volume.bytes(&paths[at]).unwrap()));
        restart(&mut cluster, 1, |_| volume.cut(&paths[1], Some(0)));
        for path in [&paths[2], &paths[4]] {
            volume.flip(path, HEADER_SIZE + 7, 0);
        }
        assert_eq!(read(&cluster, "t").len(), written.len() - 7);
        until_equal(|| metric(1, "sordini_scrub_damaged_segments"), Some(3.0));
        pause(Duration::from_secs(1));
        for (path, bytes) in backups {
            volume.overwrite(path, &bytes);
        }
        until_equal(|| metric(1, "sordini_scrub_damaged_segments"), Some(0.0));
        assert_eq!(read(&cluster, "t"), written);
    });
}

#[test]
fn a_lone_node_starts_on_a_journal_that_was_copied_before_its_metadata_log() {
    simulate(|| {
        let mut cluster = Cluster::start(ONE);
        outdate_journal(&mut cluster, 1);
        assert_eq!(read(&cluster, "t").len(), 1);
        assert!(is_logged(&[1], "raft.journal is older than the metadata log"));
    });
}

#[test]
fn one_of_several_controllers_names_the_cause_and_the_remedy_for_such_a_journal() {
    simulate(|| {
        let mut cluster = Cluster::start(THREE);
        let [id, ..] = cluster.active_last();
        outdate_journal(&mut cluster, id);
        until(|| cluster.nodes[&id].process().is_none());
        let why = cluster.nodes[&id].take_failure().unwrap();
        assert!(why.contains("file by file") && why.contains("move the folder"), "{why}");
    });
}

#[test]
fn a_node_heals_files_of_zeros_that_name_its_topics_and_its_cluster() {
    simulate(|| {
        for roles in [ONE, THREE] {
            let mut cluster = filled(roles, &PLAIN);
            let (volume, written) = (volume(&cluster, 1), read(&cluster, "t"));
            for (name, size) in [("t-0/partition.metadata", 43), ("meta.properties", 0)] {
                let path = volume.log_dir.join(name);
                restart(&mut cluster, 1, |_| volume.overwrite(&path, &vec![0; size]));
                assert_eq!(read(&cluster, "t"), written);
                assert!(volume.bytes(&path).unwrap().iter().any(|it| *it != 0));
            }
            cluster.nodes.values().for_each(|it| it.kill());
        }
    });
}

#[test]
fn a_broker_with_an_empty_meta_properties_names_the_remedy() {
    simulate(|| {
        let roles = Roles { brokers: &[1, 2], controllers: &[3] };
        let mut cluster = filled(roles, &PLAIN);
        let volume = volume(&cluster, 1);
        let path = volume.log_dir.join("meta.properties");
        restart(&mut cluster, 1, |_| ());
        stop(&cluster, 1);
        volume.cut(&path, Some(0));
        cluster.nodes.get_mut(&1).unwrap().start();
        until(|| cluster.nodes[&1].process().is_none());
        let why = cluster.nodes[&1].take_failure().unwrap();
        assert!(why.contains("it is empty") && why.contains("remove the file"), "{why}");
        volume.cut(&path, None);
        cluster.nodes.get_mut(&1).unwrap().start();
        until(|| are_in_sync(&mut connect(1)));
    });
}

/// Five segments of five records, on all brokers. Of a compacted log, the first record of each segment is outdated.
fn filled(roles: Roles, configs: &[(&str, &str)]) -> Cluster {
    let cluster = Cluster::start(roles);
    connect(1).create_topic_replicated("t", roles.brokers, configs);
    for offset in 0..25 {
        let key = if offset % 5 == 0 { 0 } else { offset };
        write(&cluster, "t", &key.to_string(), Some("value"));
        if offset % 5 == 4 {
            pause(Duration::from_secs(1));
        }
    }
    pause(Duration::from_secs(20));
    cluster
}

/// Damages the segment at this place on broker 1, which is then the first to serve.
fn check_repair(configs: &[(&str, &str)], at: usize, damage: impl Fn(&Volume, &Path)) {
    let roles = Roles { brokers: &[1, 2, 3], controllers: &[4] };
    let mut cluster = filled(roles, configs);
    let (volume, written) = (volume(&cluster, 1), read(&cluster, "t"));
    restart(&mut cluster, 1, |_| damage(&volume, &volume.files("t-0", "log")[at]));
    for id in [2, 3] {
        restart(&mut cluster, id, |_| ());
    }
    assert_eq!(leader(&mut connect(1), "t"), Some(1));
    assert_eq!(read(&cluster, "t"), written);
    until_equal(|| metric(1, "sordini_scrub_repaired_total"), Some(1.0));
    for id in [2, 3] {
        stop(&cluster, id);
    }
    assert_eq!(read(&cluster, "t"), written);
    cluster.nodes.values().for_each(|it| it.kill());
}

/// Starts the node with the journal that it had before the topic `t` was created.
fn outdate_journal(cluster: &mut Cluster, id: i32) {
    let volume = volume(cluster, id);
    let path = volume.log_dir.join("__cluster_metadata-0/raft.journal");
    let journal = volume.bytes(&path).unwrap();
    connect(id).create_topic_replicated("t", &[id], &[]);
    write(cluster, "t", "k", Some("v"));
    cluster.nodes[&id].kill();
    volume.overwrite(&path, &journal);
    cluster.nodes.get_mut(&id).unwrap().start();
}
