package remote

import (
	"net"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

func TestParsePortPair(t *testing.T) {
	for arg, want := range map[string]portPair{
		"6006":      {local: 6006, remote: 6006},
		"8000:6006": {local: 8000, remote: 6006, localGiven: true},
		"0:6006":    {remote: 6006, localGiven: true},
		":6006":     {remote: 6006, localGiven: true},
		// The remaining arguments are invalid.
		"": {}, "0": {}, "65536": {}, "http": {}, "8000:": {}, "0.0.0.0:8000:6006": {},
	} {
		got, err := parsePortPair(arg)
		if got != want || (err != nil) != (want == portPair{}) {
			t.Errorf("%q: got %+v and %v, want %+v", arg, got, err, want)
		}
	}
}

const remoteAgent = "https://gangd.example:4750"

func TestPortPair_ReplacesABusyPortUnlessChosen(t *testing.T) {
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	port := busy.Addr().(*net.TCPAddr).Port
	if _, err := (portPair{local: port, remote: 6006, localGiven: true}).listen(remoteAgent); err == nil {
		t.Error("a busy port that the user gave was replaced, want an error")
	}
	other, err := portPair{local: port, remote: port}.listen(remoteAgent)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if !other.Addr().(*net.TCPAddr).IP.IsLoopback() {
		t.Errorf("listening on %s, want a loopback address", other.Addr())
	}
}

func TestIsLoopbackURL(t *testing.T) {
	for address, want := range map[string]bool{client.DefaultAddress: true, "http://localhost:1": true, "http://[::1]:1": true, remoteAgent: false} {
		if isLoopbackURL(address) != want {
			t.Errorf("%s: want %v", address, want)
		}
	}
}
