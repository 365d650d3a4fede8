package gang

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// queuedRecord returns the record of a queued gang, with long but realistic names.
func queuedRecord() Record {
	return Record{
		Version: SchemaVersion, ID: NewID("product-launch-teaser", [5]byte{1, 2, 3, 4, 5}), State: Queued,
		Seq: 123456789, Tenant: "studio-berlin", Tier: "production", Template: "wan-2-2-t2v-a14b",
		GPUs: 1024, PerNode: 8, Accepted: 1790000000000,
	}
}

func TestEncode_QueuedRecordIsSmall(t *testing.T) {
	const budget = 300
	if b := Encode(queuedRecord()); len(b) > budget {
		t.Errorf("a queued record has %d bytes, the budget is %d: %s", len(b), budget, b)
	}
}

// Each 8-GPU member adds about 64 bytes to a record, in addition to the IDs of its node and lane.
func TestEncode_SizePerMemberIsBounded(t *testing.T) {
	const budget, nodeID, laneID = 64, 36, 19
	r := queuedRecord()
	r.Attempt = 1
	r.State = Launching
	r.Fence = Fence{1, 123456}
	size := func(members int) int {
		r.Members = nil
		for i := range members {
			r.Members = append(r.Members, Member{
				Node: fmt.Sprintf("%08d-aaaa-bbbb-cccc-0123456789ab", i), GPUs: []int{0, 1, 2, 3, 4, 5, 6, 7}, Lane: SealKey("").Installation().LaneID(r.ID, r.Fence, 1, i),
			})
		}
		return len(Encode(r))
	}
	if each := (size(128) - size(64)) / 64; each > budget+nodeID+laneID {
		t.Errorf("a member costs %d bytes, the budget is %d and its IDs", each, budget)
	}
	const consulLimit = 512 << 10
	if got := size(MaxGPUs); got > consulLimit {
		t.Errorf("the largest gang's record has %d bytes, want at most Consul's limit of %d", got, consulLimit)
	}
}

func TestRecords_RoundTrip(t *testing.T) {
	full := queuedRecord()
	full.State = Stopping
	full.Attempt = 3
	full.Fence = Fence{2, 99}
	full.Members = Placement{{Node: "n-1", GPUs: []int{4, 5}, Lane: "l1"}, {Node: "n-0", GPUs: []int{4, 5}}}
	full.Avoid = []string{"n-9"}
	full.Failures = 2
	full.RunMillis = 61000
	full.Why = "an operator's wish"
	full.Target = Cancelled
	full.Attempts = []Attempt{testAttempt(1, 2), {N: 2, Decided: 4, Ended: 5}}
	full.Times = Times{Queued: 1, Decided: 1, Dispatched: 2, Allocated: 3, Admitted: 4, Ready: 5, Started: 6, Ended: 7}
	full.Artifact = &Artifact{Key: "a/b.mp4", SHA256: "ff", Bytes: 12, ContentType: "video/mp4"}
	full.Thumbnail = &Artifact{Key: "a/b.png", SHA256: "ee", Bytes: 3}
	for _, r := range []Record{queuedRecord(), full} {
		got, err := DecodeRecord(RecordKey(r.ID), Encode(r))
		if err != nil || !reflect.DeepEqual(*got, r) {
			t.Errorf("read %+v, %v\nwrote %+v", got, err, r)
		}
	}
	lane := Lane{
		Version: SchemaVersion, ID: "l1", State: LaneBusy, Node: "n-1", GPUs: []int{4, 5}, UUIDs: []string{"GPU-a", "GPU-b"},
		Template: "ddim", TemplateVersion: 12, Gang: full.ID, Attempt: 3, Member: 1, Fence: full.Fence, Job: "j", Allocation: "x", Why: "y",
	}
	got, err := DecodeLane(LaneKey(lane.Node, lane.ID), Encode(lane))
	if err != nil || !reflect.DeepEqual(*got, lane) {
		t.Errorf("read %+v, %v\nwrote %+v", got, err, lane)
	}
	spec := validSpec()
	spec.Version = SchemaVersion
	spec.Params = []byte(`{"prompt":"a <blue> sea"}`)
	gotSpec, err := DecodeSpec(SpecKey(full.ID), Encode(spec))
	if err != nil || !bytes.Contains(gotSpec.Params, []byte("prompt")) {
		t.Errorf("read %+v, %v\nwrote %+v", gotSpec, err, spec)
	}
}

func TestDecode_RefusesUnreadableRecords(t *testing.T) {
	readers := map[string]func(key string, value []byte) error{
		"record": func(k string, v []byte) error { _, err := DecodeRecord(k, v); return err },
		"lane":   func(k string, v []byte) error { _, err := DecodeLane(k, v); return err },
		"spec":   func(k string, v []byte) error { _, err := DecodeSpec(k, v); return err },
	}
	for kind, read := range readers {
		for _, c := range []struct{ name, value, words string }{
			{"of a later schema", `{"v":99,"id":"a-1"}`, "schema version 99"},
			// A newer schema may have other field types. The error must name the version, not the first field that
			// fails to decode.
			{"of a later schema with other types", `{"v":99,"id":{"name":"a"}}`, "schema version 99"},
			{"without a version", `{"id":"a-1"}`, "schema version 0"},
			{"that is cut off", `{"v":1,"id":"a-`, "unexpected end"},
			{"that is empty", ``, "unexpected end"},
		} {
			err := read("some/key", []byte(c.value))
			if later := strings.Contains(c.name, "later"); errors.Is(err, ErrNewerSchema) != later {
				t.Errorf("%s %s: error wraps ErrNewerSchema = %t, want %t", kind, c.name, !later, later)
			}
			if err == nil || !strings.Contains(err.Error(), c.words) || !strings.Contains(err.Error(), "some/key") {
				t.Errorf("%s %s: %v, want an error with the key and %q", kind, c.name, err, c.words)
			}
		}
	}
}

// A record can be valid JSON and still be corrupt.
func TestDecode_RefusesCorruptRecords(t *testing.T) {
	for _, c := range []struct{ key, value, words string }{
		{"gangs/a-1", `{"v":1,"id":"b-1","state":"queued","gpus":8}`, `"b-1"`},
		{"gangs/a-1", `{"v":1,"id":"a-1","state":"asleep","gpus":8}`, `"asleep"`},
		{"gangs/a-1", `{"v":1,"id":"a-1","state":"queued"}`, "0 GPUs"},
		{"gangs/a-1", `{"v":1,"id":"a-1","state":"running","gpus":8}`, "no members"},
		{"gangs/a-1", `{"v":1,"id":"a-1","state":"queued","gpus":8,"per_node":-1}`, "-1 GPUs"},
		{"gangs/a-1", `{"v":1,"id":"a-1","state":"stopping","gpus":8,"members":[{"gpus":[64]}]}`, "index 64"},
		{"lanes/n/l", `{"v":1,"id":"l","node":"m","state":"idle","gpus":[0]}`, `node "m"`},
		{"lanes/n/l", `{"v":1,"id":"l","node":"n","state":"","gpus":[0]}`, `state ""`},
		{"lanes/n/l", `{"v":1,"id":"l","node":"n","state":"idle"}`, "no GPUs"},
		{"lanes/n/l", `{"v":1,"id":"l","node":"n","state":"idle","gpus":[-1]}`, "index -1"},
		{"lanes/n/l", `{"v":1,"id":"l","node":"n","state":"idle","gpus":[0],"member":-1}`, "member index -1"},
		{"specs/a-1", `{"v":1,"template":"t"}`, "0 GPUs"},
		{"specs/a-1", `{"v":1,"gpus":8}`, `template ""`},
		{"specs/a-1", `{"v":1,"template":"t","gpus":8,"elastic":[{"gpus":4,"run_ns":1}]}`, "gpus = 8"},
		{"specs/a-1", `{"v":1,"template":"t","gpus":8,"estimate_ns":-1}`, "negative"},
	} {
		var err error
		switch kind, _, _ := strings.Cut(c.key, "/"); kind {
		case "gangs":
			_, err = DecodeRecord(c.key, []byte(c.value))
		case "lanes":
			_, err = DecodeLane(c.key, []byte(c.value))
		default:
			_, err = DecodeSpec(c.key, []byte(c.value))
		}
		if err == nil || !strings.Contains(err.Error(), c.words) || !strings.Contains(err.Error(), c.key) || errors.Is(err, ErrNewerSchema) {
			t.Errorf("%s: %v, want an error with the key and %q", c.value, err, c.words)
		}
	}
}

// Two attempts never share a lane ID, even if Consul has lost the first and the second repeats its number.
func TestLaneID_IsUnique(t *testing.T) {
	seen := make(map[LaneID]string)
	for _, id := range []ID{"a-1", "a-11", "b-1"} {
		for _, fence := range []Fence{{1, 1}, {1, 11}, {11, 1}} {
			for attempt := range 20 {
				for member := range 20 {
					inputs := fmt.Sprint(id, fence, attempt, member)
					lane := SealKey("").Installation().LaneID(id, fence, attempt, member)
					if other, taken := seen[lane]; taken {
						t.Fatalf("%s and %s have the same lane ID %s", inputs, other, lane)
					}
					seen[lane] = inputs
				}
			}
		}
	}
}

func TestParseID(t *testing.T) {
	long := strings.Repeat("n", MaxNameLen)
	for _, name := range []string{"a", "sea", "a-b-0", long} {
		id := NewID(name, [5]byte{0xff, 1, 2, 3, 4})
		if got, err := ParseID(string(id)); got != id || err != nil {
			t.Errorf("ParseID(%s) = %q, %v; want the same ID", id, got, err)
		}
	}
	for _, text := range []string{
		"", "sea", "-0123457v", "sea0123457v", "sea-0123457w", "sea-0123457", "sea-01234567v", "Sea-0123457v", "a--0123457v",
		"-a-0123457v", "a/b-0123457v", "sea-0123457v\n", long + "n-0123457v",
	} {
		if got, err := ParseID(text); err == nil {
			t.Errorf("ParseID(%q) = %q, want an error", text, got)
		}
	}
}

// Random IDs would collide among as many gangs as an archive holds.
func TestUnique_HasNoCollisions(t *testing.T) {
	const day, began = 24 * 3600 * 1_000_000, 1_796_085_397_479_608
	seen := make(map[[5]byte]uint64)
	checkUnique := func(seq uint64) {
		id := Unique(seq)
		if last, taken := seen[id]; taken {
			t.Fatalf("the Seqs %d and %d map to the same ID %s", last, seq, NewID("sea", id))
		}
		seen[id] = seq
	}
	for n := range uint64(1000) {
		checkUnique(began + n*SeqStep)             // at the highest possible rate
		checkUnique(began + day + n*1_000_000)     // one a second
		checkUnique(began + 30*365*day + n*70_000) // 30 years later, 14 a second
	}
	last := make(map[byte]int)
	for id := range seen {
		last[id[4]]++
	}
	if len(last) < 250 {
		t.Errorf("the last byte of the IDs has %d distinct values, want at least 250 because it names directories", len(last))
	}
}

func TestNewID(t *testing.T) {
	if got := NewID("sea", [5]byte{0, 0x44, 0x32, 0x14, 0xff}); got != "sea-0123457v" {
		t.Errorf("NewID = %s, want sea-0123457v", got)
	}
	lowest := NewID("a", [5]byte{})
	highest := NewID("a", [5]byte{0xff, 0xff, 0xff, 0xff, 0xff})
	if lowest != "a-00000000" || highest != "a-vvvvvvvv" {
		t.Errorf("IDs range from %s to %s, want a-00000000 to a-vvvvvvvv", lowest, highest)
	}
	// An ID is part of a Consul key, a Nomad job's name and a file name, so it may have only the characters of a gang name.
	for _, id := range []ID{lowest, highest} {
		if !nameRule.MatchString(string(id)) {
			t.Errorf("ID %s has characters that are invalid in a gang name", id)
		}
	}
}

func TestFence_Before(t *testing.T) {
	ordered := []Fence{{}, {0, 7}, {1, 1}, {1, 2}, {2, 0}, {2, 5}}
	for i, f := range ordered {
		for j, g := range ordered {
			if got, want := f.Before(g), i < j; got != want {
				t.Errorf("%s before %s: %t, want %t", f, g, got, want)
			}
		}
	}
}

func TestPlacement_GPUs(t *testing.T) {
	p := Placement{{Node: "a", GPUs: []int{0, 1}}, {Node: "b", GPUs: []int{6, 7}}}
	if got := p.GPUs(); got != 4 {
		t.Errorf("GPUs() = %d, want 4", got)
	}
}

func TestLaneJobID_NamesTemplateNodeAndLane(t *testing.T) {
	for _, c := range []struct{ node, want string }{
		{"4d1c0de5-aaaa-bbbb-cccc-0123456789ab", "gangd.ddim.4d1c0de5.hbtun0nags7bfj7d"},
		{"n-1", "gangd.ddim.n-1.hbtun0nags7bfj7d"},
	} {
		if got := LaneJobID("ddim", c.node, "hbtun0nags7bfj7d"); got != c.want {
			t.Errorf("LaneJobID = %s, want %s", got, c.want)
		}
	}
}
