//! Tests of the simulated kernel as a program sees it. The faults that the broker's simulation draws rely on each of these.

#![cfg(all(target_os = "linux", target_env = "gnu"))]

use std::{
    io::{ErrorKind, Read, Write},
    net::{Ipv4Addr, TcpListener, TcpStream},
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use simulator::{FIRST_HOST, Link, Process, pause, set_link};

const SERVER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);
const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn the_clock_jumps_to_the_next_timeout() {
    simulator::test(|| {
        let (began, (_sender, receiver)) = (Instant::now(), mpsc::channel::<()>());
        let waiter = thread::spawn(move || receiver.recv_timeout(1000 * MINUTE));
        assert_eq!(waiter.join().unwrap(), Err(mpsc::RecvTimeoutError::Timeout));
        assert_eq!(began.elapsed().as_secs(), 60_000);
    });
}

#[test]
#[should_panic = "deadlock"]
fn a_deadlock_fails_the_test() {
    simulator::test(thread::park);
}

#[test]
fn a_kill_closes_connections_and_ports() {
    simulator::test(|| {
        let (server, mut client) = echo_server();
        server.kill();
        assert_eq!(client.read(&mut [0]).unwrap(), 0);
        let refused = TcpStream::connect((SERVER, 7)).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    });
}

#[test]
fn a_host_without_power_is_silent_and_resets_old_connections_when_it_returns() {
    simulator::test(|| {
        let (server, mut client) = echo_server();
        server.power_off();
        assert_eq!(echo(&mut client, 1), Err(ErrorKind::WouldBlock));
        echo_server();
        assert_eq!(receive(&mut client), Err(ErrorKind::ConnectionReset));
    });
}

#[test]
fn a_frozen_process_takes_bytes_until_the_window_is_full() {
    simulator::test(|| {
        let (server, mut client) = echo_server();
        server.freeze();
        assert_eq!(echo(&mut client, 1), Err(ErrorKind::WouldBlock));
        let full = client.write_all(&vec![0; 2 << 20]).unwrap_err();
        assert_eq!(full.kind(), ErrorKind::WouldBlock);
        server.thaw();
        assert_eq!(receive(&mut client), Ok(1));
    });
}

#[test]
fn bytes_arrive_in_order_after_a_cut_in_one_direction() {
    simulator::test(|| {
        let (_, mut client) = echo_server();
        set_link(SERVER, FIRST_HOST, Link::Cut);
        assert_eq!(echo(&mut client, 1), Err(ErrorKind::WouldBlock));
        set_link(SERVER, FIRST_HOST, Link::default());
        assert_eq!(echo(&mut client, 2), Ok(1));
        assert_eq!(receive(&mut client), Ok(2));
    });
}

fn echo_server() -> (Process, TcpStream) {
    let server = Process::spawn(SERVER, || {
        let listener = TcpListener::bind((SERVER, 7)).unwrap();
        let (mut socket, _) = listener.accept().unwrap();
        while receive(&mut socket).is_ok_and(|byte| socket.write_all(&[byte]).is_ok()) {}
    });
    pause(MINUTE);
    let mut client = TcpStream::connect((SERVER, 7)).unwrap();
    client.set_read_timeout(Some(MINUTE)).unwrap();
    client.set_write_timeout(Some(MINUTE)).unwrap();
    assert_eq!(echo(&mut client, 0), Ok(0));
    (server, client)
}

fn echo(socket: &mut TcpStream, byte: u8) -> Result<u8, ErrorKind> {
    socket.write_all(&[byte]).unwrap();
    receive(socket)
}

fn receive(socket: &mut TcpStream) -> Result<u8, ErrorKind> {
    let mut byte = [0];
    socket.read_exact(&mut byte).map_err(|err| err.kind())?;
    Ok(byte[0])
}
