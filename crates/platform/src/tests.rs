//! Tests that both the Linux version and the POSIX version must pass.

use std::{
    io::{ErrorKind, Read, Write},
    os::{fd::AsFd, unix::net::UnixStream},
};

use crate::file;

#[test]
fn a_range_is_sent_whole_through_a_socket_that_takes_it_in_parts() {
    let content: Vec<u8> = (0..1 << 20).flat_map(u32::to_be_bytes).collect();
    let mut source = tempfile::tempfile().unwrap();
    source.write_all(&content).unwrap();
    let (near, mut far) = UnixStream::pair().unwrap();
    near.set_nonblocking(true).unwrap();

    let mut position = 3;
    let end = content.len() - 5;
    let mut received = Vec::new();
    while position < end {
        match file::send(&source, near.as_fd(), position as u64, end - position) {
            Ok(sent) => position += sent,
            Err(err) => {
                assert_eq!(err.kind(), ErrorKind::WouldBlock);
                (&far).take(1000).read_to_end(&mut received).unwrap();
            }
        }
    }
    assert!(!received.is_empty(), "the socket was never full");
    drop(near);
    far.read_to_end(&mut received).unwrap();
    assert!(received == content[3..end]);
}

#[test]
fn a_file_has_nothing_beyond_its_end() {
    let mut source = tempfile::tempfile().unwrap();
    source.write_all(b"abc").unwrap();
    let (near, _far) = UnixStream::pair().unwrap();
    assert_eq!(file::send(&source, near.as_fd(), 3, 10).unwrap(), 0);
    assert_eq!(file::next_data(&source, 2).unwrap(), Some(2));
    assert_eq!(file::next_data(&source, 3).unwrap(), None);
}
