package jobspec

import (
	"fmt"
	"strings"
	"testing"
)

func TestTranslate_VolumeModes(t *testing.T) {
	job := fmt.Sprintf(minimalJob, "", `"Config": {"command": "/local/a"}, "VolumeMounts": [{"Volume": "v", "Destination": "/data"}]`)
	job = strings.Replace(job, `"Tasks"`,
		`"Volumes": {"v": {"Type": "host", "Source": "d", "AccessMode": "single-node-reader-only", "AttachmentMode": "file-system"}}, "Tasks"`, 1)
	translated, err := Translate([]byte(job), Options{})
	for _, want := range []string{`"/data","read_only":true,"access_mode":"single-node-reader-only","attachment_mode":"file-system"`, `"chroot":true`} {
		if !strings.Contains(string(translated.File), want) {
			t.Errorf("missing %s in %s (%v)", want, translated.File, err)
		}
	}
}

func TestTranslate_NotesUnmountedVolume(t *testing.T) {
	job := strings.Replace(fmt.Sprintf(minimalJob, "", `"Config": {"command": "a"}`), `"Tasks"`, `"Volumes": {"v": {"Type": "host", "Source": "d"}}, "Tasks"`, 1)
	if translated, err := Translate([]byte(job), Options{}); !strings.Contains(fmt.Sprint(translated.Notes), "nodes that lack it") {
		t.Errorf("got %v, %v", translated.Notes, err)
	}
}

func TestTranslate_BindOptions(t *testing.T) {
	for options, accepted := range map[string]bool{"": true, ":ro,z": true, ":rw,cached": true, ":rshared": false, ":U": false, ":O": false, ":readonly": false} {
		job := fmt.Sprintf(minimalJob, "", `"User": "root", "Config": {"image": "a", "volumes": ["/tmp:/x`+options+`"]}`)
		translated, err := Translate([]byte(strings.Replace(job, `"exec"`, `"docker"`, 1)), Options{})
		if (err == nil) != accepted || accepted && !strings.Contains(string(translated.File), `"user":"root"`) {
			t.Errorf("%q: got %s, %v", options, translated.File, err)
		}
	}
}
