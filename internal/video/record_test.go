package video

import (
	"bytes"
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestDecode_RejectsInvalidVideos(t *testing.T) {
	r := request("a", "1", nil)
	r.Version = gang.SchemaVersion
	r.State = Running
	good := gang.Encode(r)
	if _, err := Decode(Key(r.ID), good); err != nil {
		t.Fatal(err)
	}
	for _, change := range [][2]string{
		{`"id":"video_`, `"id":"video-`},
		{string(r.ID), string(NewID(secret, "b", "1"))},
		{`"state":"running"`, `"state":"asleep"`},
		{`"state":"running"`, `"state":"validating"`},
		{`"state":"running"`, `"state":"running","target":"queued"`},
		{`"tenant":"a"`, `"tenant":""`},
		{`"gpus":4`, `"gpus":-4`},
		{`"run_ms":`, `"run_ms":-`},
		{`"cost":`, `"cost":-`},
		{`}`, ``},
	} {
		bad := bytes.ReplaceAll(good, []byte(change[0]), []byte(change[1]))
		if _, err := Decode(Key(r.ID), bad); err == nil || bytes.Equal(bad, good) {
			t.Errorf("accepted %s in place of %s", change[1], change[0])
		}
	}
	if _, err := Decode(Key(r.ID), bytes.Replace(good, []byte(`"v":1`), []byte(`"v":99`), 1)); !errors.Is(err, gang.ErrNewerSchema) {
		t.Errorf("a record with a newer schema: %v, want ErrNewerSchema", err)
	}
}

func TestDecode_ValidatesUsageEndpointsAndDeliveries(t *testing.T) {
	usage := func(v string) error { _, err := DecodeUsage("usage/a/2026-12-19", []byte(v)); return err }
	endpoint := func(v string) error { _, err := DecodeEndpoint("webhooks/we_1", []byte(v)); return err }
	delivery := func(v string) error { _, err := DecodeDelivery("outbox/evt_1", []byte(v)); return err }
	id := string(NewID(secret, "a", "1"))
	for _, test := range []struct {
		decode func(string) error
		value  string
		good   bool
	}{
		{usage, `{"v":1,"tenant":"a","day":"2026-12-19","gpu_ms":1}`, true},
		{usage, `{"v":1,"tenant":"b","day":"2026-12-19"}`, false},
		{usage, `{"v":1,"tenant":"a","day":"today"}`, false},
		{usage, `{"v":1,"tenant":"a","day":"2026-12-19","cost":-1}`, false},
		{endpoint, `{"v":1,"id":"we_1","tenant":"a"}`, true},
		{endpoint, `{"v":1,"id":"we_2","tenant":"a"}`, false},
		{endpoint, `{"v":1,"id":"we_1"}`, false},
		{delivery, `{"v":1,"id":"evt_1","video":"` + id + `"}`, true},
		{delivery, `{"v":1,"id":"evt_2","video":"` + id + `"}`, false},
		{delivery, `{"v":1,"id":"evt_1","video":"` + id + `","attempts":-1}`, false},
		{delivery, `{"v":1,"id":"evt_1","video":"x"}`, false},
	} {
		if err := test.decode(test.value); (err == nil) != test.good {
			t.Errorf("%s: %v", test.value, err)
		}
	}
}

func TestID_IsDeterministicAndParses(t *testing.T) {
	id := NewID(secret, "a", "1")
	if got, err := ParseID(string(id)); err != nil || got != id {
		t.Errorf("ParseID(%s) = %s, %v; want the same ID", id, got, err)
	}
	if id != NewID(secret, "a", "1") || id == NewID(secret, "a1", "") || id == NewID(gang.SealKey("another"), "a", "1") {
		t.Error("an ID must be determined by the secret, the tenant and the key")
	}
	for _, text := range []string{"", "video_", string(id) + "0", string(id[1:]), "video_" + "../../../../../../../../ab", "VIDEO_" + string(id[6:])} {
		if got, err := ParseID(text); err == nil {
			t.Errorf("%q was parsed as %s", text, got)
		}
	}
	if _, err := gang.ParseID(string(id.GangID())); err != nil {
		t.Error(err)
	}
	if got, ok := FromGangID("sea-k3v9qd2m"); ok {
		t.Errorf("an ordinary gang maps to the video %s", got)
	}
}
