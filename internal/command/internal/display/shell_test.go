package display

import (
	"os/exec"
	"strings"
	"testing"
)

func TestShellWords_CanBePasted(t *testing.T) {
	words := []string{"--lr=3e-4", "", "a  b", `"it's"`, "$HOME", "~", "*", "#", "{a,b}", "!!", `\n`, "é\tz\n'\\", "\x1b[31mred", "\u202eb", "a;b"}
	line := Clean(ShellWords(words))
	out, err := exec.Command("bash", "-c", `printf '%s\0' `+line).Output()
	if want := strings.Join(words, "\x00") + "\x00"; err != nil || string(out) != want {
		t.Errorf("bash reads %s as %q (%v), want %q", line, out, err, want)
	}
}
