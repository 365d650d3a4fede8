package command

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// completions requests completions as a shell does. The library uses the process's environment and stdout.
func completions(t *testing.T, address, line string) []string {
	t.Setenv("COMP_LINE", "gangd "+line)
	file, err := os.Create(filepath.Join(t.TempDir(), "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	stdout := os.Stdout
	os.Stdout = file
	runCLI(t.Context(), session{address: address})
	os.Stdout = stdout
	out, err := os.ReadFile(file.Name())
	if err != nil {
		t.Fatal(err)
	}
	return slices.Sorted(strings.FieldsSeq(string(out)))
}

func TestCompletion(t *testing.T) {
	address := startAgent(t, &fakeScheduler{gangs: testGangs(), shares: testShares()})
	empty := startAgent(t, &fakeScheduler{})
	for line, want := range map[string]string{
		"wai": "wait", "model roll": "rollback rollout", "token ": "create list revoke", "submit complete_": "complete_test.go",
		"cancel -json la": "lake-0a1b2c3d lake-0a1bvvvv", "logs -address " + empty + " la": "",
		"status -state f": "failed finished finishing", "status -tenant ": "acme default", "status -tier=b": "background",
	} {
		if got := strings.Join(completions(t, address, line), " "); got != want {
			t.Errorf("%q: got %q, want %q", line, got, want)
		}
	}
	for name, factory := range commands(t.Context(), &terminal.Terminal{Now: time.Now, Getenv: commandtest.AddressOnly(address)}) {
		c, _ := factory()
		offered := completions(t, address, name+" -")
		c.(*cmdline.Adapter).Flags.VisitAll(func(f *flag.Flag) {
			if !slices.Contains(offered, "-"+f.Name) {
				t.Errorf("%s -%s is not completed", name, f.Name)
			}
		})
	}
}
