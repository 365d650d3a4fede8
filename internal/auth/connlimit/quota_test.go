package connlimit

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"
)

func TestListen_LimitsConnectionsPerHost(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	limited := Listen(l, 8, 2)
	defer limited.Close()
	accepted := make(chan net.Conn, 8)
	go func() {
		for {
			conn, err := limited.Accept()
			if err != nil {
				return
			}
			accepted <- conn
		}
	}()
	dial := func(from string) net.Conn {
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		conn, err := d.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	dial("127.0.0.1")
	dial("127.0.0.1")
	first := <-accepted
	<-accepted
	third := dial("127.0.0.1")
	_ = third.SetReadDeadline(time.Now().Add(20 * time.Second))
	if _, err := third.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the third connection stays open: %v", err)
	}
	dial("127.0.0.2")
	if other := <-accepted; host(other.RemoteAddr()) != "127.0.0.2" {
		t.Errorf("accepted a connection from %s, want 127.0.0.2", other.RemoteAddr())
	}
	first.Close()
	first.Close() // a second Close must not free another slot
	dial("127.0.0.1")
	<-accepted
}
