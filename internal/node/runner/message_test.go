package runner

import (
	"errors"
	"os"
	"reflect"
	"strings"
	"testing"
)

var firstAttempt = Attempt{Gang: "sea", Number: 1}

// messages holds one message of each type, with every field set.
var messages = []struct {
	to Receiver
	m  Message
}{
	{ToRunner, Order{
		Attempt: firstAttempt, Rank: 1, World: 2, Peers: []string{"node1", "node2"},
		Env:       map[string]string{"MASTER_ADDR": "node1", "MASTER_PORT": "2950"},
		Params:    []byte(`{"prompt":"a \"red\" ball"}`),
		Inputs:    map[string]string{"image": "/in/image"},
		Resume:    &Resume{Step: 3, Shards: []Shard{{Rank: 0, Path: "/c/0", SHA256: "ab", Bytes: 7}}},
		OutputDir: "/out", CheckpointDir: "/ckpt",
	}},
	{ToRunner, CheckpointOrder{Attempt: firstAttempt, AtStep: 9}},
	{ToRunner, CheckpointOrder{Attempt: firstAttempt, AtStep: 9, Hold: true}},
	{ToRunner, Cancel{Attempt: firstAttempt}},
	{ToRunner, Drain{}},
	{ToKeeper, Hello{Protocol: 1, ModelDigest: "sha256:1", LocalRank: 3, PID: 77}},
	{ToKeeper, Ready{ModelDigest: "sha256:2"}},
	{ToKeeper, Stage{Attempt: firstAttempt, Stage: StageDenoise}},
	{ToKeeper, Step{Attempt: firstAttempt, I: 2, N: 30, Millis: 12.5, CRC: 1 << 31, Finite: true}},
	{ToKeeper, Checkpoint{Attempt: firstAttempt, I: 2, Path: "/ckpt/2", SHA256: "cd", Bytes: 1 << 40}},
	{ToKeeper, Checkpoint{Attempt: firstAttempt, I: 12}},
	{ToKeeper, Result{Attempt: firstAttempt, Path: "/out/v.mp4", Thumbnail: "/out/t.png", ContentType: "video/mp4"}},
	{ToKeeper, Failure{Attempt: firstAttempt, Error: Error{Class: "peer_lost", Retryable: true, Message: "rank 3\nis gone"}}},
	{ToKeeper, Failure{Attempt: firstAttempt, Error: Error{Class: ClassCorrupt, Retryable: true, Message: "step 4", Rank: new(int), GoodStep: 3}}},
	{ToKeeper, Failure{Error: Error{Class: ClassLoad, Message: "no weights"}}},
	{ToKeeper, Warning{Attempt: firstAttempt, Class: ClassCorrupt, Message: "step 4", Rank: new(int)}},
	{ToKeeper, Ready{ModelDigest: "sha256:2", StartupMillis: 15000}},
	{ToKeeper, Hello{Protocol: 1, LocalRank: 3, PID: 77, Parking: true}},
	{ToRunner, Load{ID: 1, Model: Model{Name: "wan"}}},
	{ToRunner, Load{ID: 2, Model: Model{Name: "wan", Version: "v2", Dir: "/models/wan"}, MaxBytes: 1 << 40, SharedDir: "/shm/2", Background: true}},
	{ToKeeper, Loaded{ID: 2, Bytes: 1 << 33}},
	{ToRunner, Wake{ID: 2}},
	{ToKeeper, Ready{ModelDigest: "sha256:2", ID: 2}},
	{ToRunner, Evict{ID: 1}},
	{ToKeeper, Evicted{ID: 1}},
	{ToKeeper, ModelError{ID: 3, Class: ClassTooLarge, Message: "no room", Bytes: 1 << 41}},
}

func TestMessages_RoundTrip(t *testing.T) {
	for _, c := range messages {
		line, err := Encode(c.m)
		if err != nil {
			t.Fatalf("%s: %v", c.m.Type(), err)
		}
		if n := strings.Count(string(line), "\n"); n != 1 || line[len(line)-1] != '\n' {
			t.Errorf("%s is not one line: %q", c.m.Type(), line)
		}
		got, err := Decode(c.to, line)
		if err != nil || !reflect.DeepEqual(got, c.m) {
			t.Errorf("%s came back as %+v, %v", line, got, err)
		}
	}
}

// The names on the wire are the contract with runners in other languages.
func TestWireForm(t *testing.T) {
	want, err := os.ReadFile("testdata/wire.txt")
	if err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	for _, c := range messages {
		line, err := Encode(c.m)
		if err != nil {
			t.Fatal(err)
		}
		got.Write(line)
	}
	if got.String() != string(want) {
		t.Errorf("the wire format changed; testdata/wire.txt has\n%s\nbut Encode produced\n%s", want, got.String())
	}
}

func TestDecode_RejectsInvalidLines(t *testing.T) {
	const run = `{"type":"run","gang":"a","attempt":1,"rank":0,"world":1,"peers":["h"]`
	for _, c := range []struct {
		to            Receiver
		line, wantErr string
	}{
		{ToRunner, `{"type":"explode"}`, `unknown type "explode"`},
		{ToRunner, `{"type":"hello","protocol":1}`, `unknown type "hello"`}, // right type, wrong direction
		{ToKeeper, `{"type":"run"}`, `unknown type "run"`},
		{ToRunner, `{}`, `unknown type ""`},
		{ToRunner, `[]`, `cannot unmarshal`},
		{ToRunner, ``, `unexpected end`},
		{ToRunner, `{"type":"drain"} {"type":"drain"}`, `after top-level value`},
		{ToRunner, `{"type":"cancel","gang":"a"}`, `"attempt" is 0`},
		{ToRunner, `{"type":"cancel","attempt":1}`, `"gang" is empty`},
		{ToRunner, `{"type":"checkpoint","gang":"a","attempt":1}`, `"at_step" is 0`},
		{ToRunner, strings.Replace(run, `"rank":0`, `"rank":1`, 1) + `}`, `"rank" is 1, want 0 to 0`},
		{ToRunner, strings.Replace(run, `"world":1`, `"world":2`, 1) + `}`, `names 1 hosts for a world of 2`},
		{ToRunner, strings.Replace(run, `"world":1`, `"world":9999999`, 1) + `}`, `"world" is 9999999`},
		{ToRunner, run + `,"params":[1]}`, `"params" is not a JSON object`},
		{ToRunner, run + `,"resume":{"step":1}}`, `"resume.shards" has 0 entries`},
		{ToKeeper, `{"type":"step","gang":"a","attempt":1,"i":4,"n":3}`, `"i" is 4`},
		{ToKeeper, `{"type":"error","gang":"a","attempt":1}`, `"class" is empty`},
		{ToKeeper, `{"type":"error","gang":"a","attempt":1,"class":"corrupt","rank":-1}`, `"rank" is -1`},
		{ToKeeper, `{"type":"error","gang":"a","attempt":1,"class":"corrupt","good_step":-1}`, `"good_step" is -1`},
		{ToKeeper, `{"type":"checkpoint","gang":"a","attempt":1,"path":"/c"}`, `"i" is 0`},
		{ToKeeper, `{"type":"checkpoint","gang":"a","attempt":1,"i":2,"bytes":7}`, `"path"`},
		{ToKeeper, `{"type":"checkpoint","gang":"a","attempt":1,"i":2,"sha256":"cd"}`, `"path"`},
		{ToKeeper, `{"type":"checkpoint","gang":"a","attempt":1,"i":2,"path":"/c"}`, `"sha256" is empty`},
		{ToKeeper, `{"type":"checkpoint","gang":"a","attempt":1,"i":2,"path":"/c","sha256":"cd","bytes":-1}`, `"bytes" is -1`},
		{ToKeeper, `{"type":"warning","class":"corrupt"}`, `"gang" is empty`},
		{ToKeeper, `{"type":"warning","gang":"a","attempt":1,"class":"corrupt","rank":-1}`, `"rank" is -1`},
		{ToRunner, `{"type":"load","id":1,"max_bytes":-1}`, `"max_bytes" is -1`},
		{ToRunner, `{"type":"wake"}`, `"id" is 0`},
		{ToRunner, `{"type":"evict","id":-1}`, `"id" is -1`},
		{ToKeeper, `{"type":"loaded","id":1,"bytes":9223372036854775807}`, `"bytes" is 9223372036854775807`},
		{ToKeeper, `{"type":"evicted"}`, `"id" is 0`},
		{ToKeeper, `{"type":"model_error","id":1}`, `"class" is empty`},
		{ToKeeper, `{"type":"stage","gang":"a","attempt":1}`, `"stage" is empty`},
		{ToKeeper, `{"type":"ready","model_digest":"` + strings.Repeat("x", MaxLine) + `"}`, `at most 1048576 are allowed`},
	} {
		m, err := Decode(c.to, []byte(c.line))
		if !errors.Is(err, ErrProtocol) || !strings.Contains(err.Error(), c.wantErr) || m != nil {
			t.Errorf("%.80s gave %v, %v; want an error with %q", c.line, m, err, c.wantErr)
		}
	}
}

func TestDecodeIgnoresUnknownFields(t *testing.T) {
	m, err := Decode(ToKeeper, []byte(`{"type":"ready","model_digest":"d","quantised":{"to":"fp8"}}`))
	if err != nil || m != (Ready{ModelDigest: "d"}) {
		t.Errorf("got %v, %v", m, err)
	}
}

func TestEncode_RejectsInvalidMessages(t *testing.T) {
	for _, m := range []Message{
		Cancel{},
		Step{Attempt: firstAttempt, I: 1},
		Ready{ModelDigest: strings.Repeat("x", MaxLine)},
	} {
		if line, err := Encode(m); !errors.Is(err, ErrProtocol) {
			t.Errorf("%s encoded to %.60q, %v", m.Type(), line, err)
		}
	}
}

// Any message that decodes must survive another round trip unchanged.
func FuzzDecode(f *testing.F) {
	for _, c := range messages {
		line, err := Encode(c.m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		for _, to := range []Receiver{ToRunner, ToKeeper} {
			m, err := Decode(to, line)
			if err != nil {
				if !errors.Is(err, ErrProtocol) {
					t.Fatalf("error outside ErrProtocol: %v", err)
				}
				continue
			}
			again, err := Encode(m)
			if err != nil {
				if len(line) > MaxLine/8 { // escapes may lengthen a line beyond the limit
					continue
				}
				t.Fatalf("%q decodes to %+v, which does not encode: %v", line, m, err)
			}
			if back, err := Decode(to, again); err != nil || !sameWire(t, back, again) {
				t.Fatalf("%q: encoded again %q, decoded %+v, %v", line, again, back, err)
			}
		}
	})
}

func sameWire(t *testing.T, m Message, line []byte) bool {
	t.Helper()
	again, err := Encode(m)
	return err == nil && string(again) == string(line)
}
