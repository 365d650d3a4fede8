package docs

import (
	"os"
	"regexp"
	"testing"
)

func TestPackaging_AgreesWithTheInstallationGuide(t *testing.T) {
	for _, c := range []struct{ file, forbidden, why string }{
		{"gangd.service", `(?m)^StateDirectory=.*blob`, "systemd would reset the owner and mode of a shared blob store"},
		{"examples/nomad-client.hcl", `(?m)^\s*gangd_(spine|leaf)\s*=`, "a machine image would put every node into one domain"},
	} {
		text, err := os.ReadFile("../gangd/packaging/" + c.file)
		if err != nil {
			t.Fatal(err)
		}
		if line := regexp.MustCompile(c.forbidden).Find(text); line != nil {
			t.Errorf("%s has %q: %s", c.file, line, c.why)
		}
	}
}
