package devcluster

import (
	"bufio"
	"bytes"
	"testing"
)

func TestReloads_ShowOnlyCompleteEntries(t *testing.T) {
	const (
		other   = "[WARN]  gangd: attempt failed:\n  error=\n  | killed\n"
		failed  = "[ERROR] gangd: reload failed; keeping the previous configuration:\n  error=\n  | a.hcl:1\n"
		applied = "[INFO]  gangd: reloaded the configuration: changed=[]\n[WARN]  gangd: changed settings need a restart\n"
	)
	var log, out bytes.Buffer
	filter := reloadFilter{log: bufio.NewReader(&log)}
	for _, b := range []byte(other + failed + other + applied) {
		log.WriteByte(b)
		filter.copyTo(&out)
	}
	if out.String() != failed+applied {
		t.Errorf("got:\n%s", &out)
	}
}
