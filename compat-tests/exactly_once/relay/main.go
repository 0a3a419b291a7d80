// A TCP relay that delays each direction. Unlike netem, it needs neither privileges nor a kernel module.
//
//	relay DELAY ADDRESS=TARGET...
//
// Clients and nodes tell a FIN, a reset and a refused connection apart, so the relay passes each on as it is.
// The TCP handshake is not delayed.
package main

import (
	"bytes"
	"errors"
	"io"
	"log"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

const probeInterval = 10 * time.Millisecond

// A segment is the result of one read.
type segment struct {
	data []byte
	err  error
	due  time.Time
}

func main() {
	delay, err := time.ParseDuration(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	for _, route := range os.Args[2:] {
		address, target, _ := strings.Cut(route, "=")
		go func() {
			for range time.Tick(probeInterval) {
				serve(address, target, delay)
			}
		}()
	}
	select {}
}

// serve listens for as long as the target does.
func serve(address, target string, delay time.Duration) {
	probe, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		log.Fatal(err)
	}
	defer listener.Close()
	go func() {
		awaitExit(probe, target)
		listener.Close()
	}()
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp", target)
		if err != nil {
			// A listener that closes resets the connections in its backlog too.
			reset(client.(*net.TCPConn))
			return
		}
		go join(client.(*net.TCPConn), server.(*net.TCPConn), delay)
	}
}

// awaitExit keeps an idle connection to the target, until the target closes it and refuses the next.
func awaitExit(probe net.Conn, target string) {
	for err := error(nil); err == nil; probe, err = net.Dial("tcp", target) {
		io.Copy(io.Discard, probe)
		probe.Close()
	}
}

func join(client, server *net.TCPConn, delay time.Duration) {
	ends := make(chan error)
	var isReset atomic.Bool
	go func() { ends <- forward(client, server, delay, &isReset) }()
	go func() { ends <- forward(server, client, delay, &isReset) }()
	if first, second := <-ends, <-ends; first != nil || second != nil {
		client.SetLinger(0)
		server.SetLinger(0)
	}
	client.Close()
	server.Close()
}

// forward copies one direction, and returns nil if that has ended with a FIN.
func forward(from, to *net.TCPConn, delay time.Duration, isReset *atomic.Bool) error {
	inFlight, done := make(chan segment, 64), make(chan struct{})
	defer close(done)
	go receive(from, delay, inFlight, done)
	for {
		next := <-inFlight
		time.Sleep(time.Until(next.due))
		// The kernel reports a reset only once. If a write has got it, the read sees an end of stream.
		if next.err == io.EOF && isReset.Load() {
			next.err = syscall.ECONNRESET
		}
		switch next.err {
		case nil:
			if _, err := to.Write(next.data); err != nil {
				isReset.CompareAndSwap(false, errors.Is(err, syscall.ECONNRESET))
				return err
			}
		case io.EOF:
			return to.CloseWrite()
		default:
			reset(to)
			return next.err
		}
	}
}

func receive(from net.Conn, delay time.Duration, inFlight chan<- segment, done <-chan struct{}) {
	buffer := make([]byte, 64<<10)
	for err := error(nil); err == nil; {
		var size int
		size, err = from.Read(buffer)
		select {
		case inFlight <- segment{bytes.Clone(buffer[:size]), err, time.Now().Add(delay)}:
		case <-done:
			return
		}
	}
}

func reset(connection *net.TCPConn) {
	connection.SetLinger(0)
	connection.Close()
}
