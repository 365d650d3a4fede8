package machine

import (
	"errors"
	"strings"
	"testing"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/process"
)

func TestClip(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"", ""},
		{"sixteen letters.", "sixteen letters."},
		{"seventeen letters", "seventeen  [cut]"},
		{"a sea, ein Mähhhh", "a sea, ein [cut]"},
		{"a sea, so \u00e4hnlich", "a sea, so  [cut]"},
		{"a sea, in \U0001f30a waves", "a sea, in  [cut]"},
		{"a sea, of\u00e4hnlich!", "a sea, of [cut]"},
		{"half \xf0\x9f\x8c", "half \ufffd"},
		{"\xff\xfe", "\ufffd"},
	} {
		if got := Clip(c.text, 16); got != c.want {
			t.Errorf("Clip(%q, 16) = %q, want %q", c.text, got, c.want)
		}
	}
}

// anyBytes generates the arbitrary bytes that a rank may write, or that a path may contain.
var anyBytes = rapid.Custom(func(t *rapid.T) string {
	token := rapid.OneOf(
		rapid.Map(rapid.SliceOfN(rapid.Byte(), 0, 30), func(b []byte) string { return string(b) }),
		rapid.StringN(0, 30, -1),
	).Draw(t, "bytes")
	return token + strings.Repeat(rapid.SampledFrom([]string{"", "x", "\u00e4", "\U0001f30a", "\xf0\x9f"}).Draw(t, "filling"),
		rapid.SampledFrom([]int{1, 90, 1500, 5000}).Draw(t, "times"))
})

func anyEvent(t *rapid.T) Event {
	local := rapid.IntRange(0, 1).Draw(t, "local")
	text := func(what string) string { return anyBytes.Draw(t, what) }
	failed := func() error { return errors.New(text("error")) }
	switch rapid.IntRange(0, 10).Draw(t, "event") {
	case 0:
		return RankMessage{local, runner.Ready{ModelDigest: text("digest")}}
	case 1:
		return RankMessage{local, runner.Stage{Attempt: sea1, Stage: text("stage")}}
	case 2:
		attempt := rapid.SampledFrom([]runner.Attempt{{}, sea1}).Draw(t, "attempt")
		return RankMessage{local, runner.Failure{Attempt: attempt, Error: runner.Error{Class: text("class"), Message: text("message")}}}
	case 3:
		return Exited{Local: local, Exit: process.Exit{Code: rapid.IntRange(0, 2).Draw(t, "code")}, LastLine: text("last line")}
	case 4:
		return ConnectionFailed{local, failed()}
	case 5:
		return Prepared{failed()}
	case 6:
		return Dispatched{Attempt: sea1, Err: failed()}
	case 7:
		return Stored{Attempt: sea1, Err: failed()}
	case 8:
		return Stopped{ByNomad: true, Reason: text("reason")}
	case 9:
		return rapid.SampledFrom([]Event{runOrder, dispatchedOK, resultA, resultB, lostPeer(local)}).Draw(t, "usual event")
	}
	return orderOf(5, &linkpb.Close{Reason: strings.ToValidUTF8(text("close"), "?")})
}

// Every report can be marshaled, whatever bytes come from runners and the node.
func TestReports_AlwaysMarshal(t *testing.T) {
	begin := [][]Event{
		{admit},
		{admit, Prepared{}, readyA, readyB},
		{admit, Prepared{}, readyA, readyB, runOrder},
		{admit, Prepared{}, readyA, readyB, runOrder, dispatchedOK},
		{admit, Prepared{}, readyA, readyB, runOrder, dispatchedOK, resultA, resultB},
	}
	rapid.Check(t, func(t *rapid.T) {
		m := newTestMachine(rapid.SampledFrom([]string{taskconfig.ProtocolGangd, taskconfig.ProtocolNone}).Draw(t, "protocol"))
		events := append([]Event{}, rapid.SampledFrom(begin).Draw(t, "begin")...)
		for range rapid.IntRange(1, 5).Draw(t, "events") {
			events = append(events, anyEvent(t))
		}
		for _, e := range append(events, ProcessesGone{}) {
			for _, a := range m.Apply(t0, e) {
				switch a := a.(type) {
				case Report:
					requireMarshals(t, e, a.KeeperReport)
				case EmitTaskEvent:
					requireValidText(t, e, a.Message)
				case Finish:
					requireValidText(t, e, a.Exit.Message)
				}
			}
			for _, again := range m.Replay() {
				requireMarshals(t, e, again)
			}
		}
	})
}

func requireMarshals(t *rapid.T, e Event, r *linkpb.KeeperReport) {
	if wire, err := proto.Marshal(r); err != nil || len(wire) > 3*MaxMessageBytes {
		t.Fatalf("after %T: a report of %d bytes, %v", e, len(wire), err)
	}
}

func requireValidText(t *rapid.T, e Event, text string) {
	if !utf8.ValidString(text) || len(text) > MaxMessageBytes {
		t.Fatalf("after %T: %d bytes, UTF-8: %v", e, len(text), utf8.ValidString(text))
	}
}
