package command

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/scheduler/replay"
)

var comparison = regexp.MustCompile(`(?m)^The current rules .*\n(  (recorded|current): .*\n)*`)

// The recording is of scenario.hcl under revision 1, so tuning the current rules changes only
// the comparison at the end of the output, which the golden files omit.
func TestReplay_EarlierRules(t *testing.T) {
	dir := t.TempDir()
	text, err := os.ReadFile("testdata/revision1.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	write := func(name string, text []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	file := write("play.jsonl", text)
	other := write("other.jsonl", bytes.Replace(text, []byte(`"stop":{"id":"film"`), []byte(`"stop":{"id":"nobody"`), 1))
	broken := write("broken.jsonl", bytes.Replace(text, []byte(`"withdraw"`), []byte(`"draw"`), 1))
	late := write("late.jsonl", bytes.Replace(bytes.SplitAfter(text, []byte("\n"))[0], []byte("0001-01-01T00:00:00Z"), []byte("2026-12-01T12:00:00Z"), 2))
	windows := write("windows.jsonl", append(bytes.Clone(bytes.SplitAfter(text, []byte("\n"))[0]), []byte(
		`{"n":1,"at":"2026-12-01T12:00:00Z","event":{"window_set":{"window":{"name":"rack","from":"2026-12-01T22:00:00Z","until":"2026-12-02T02:00:00Z","level":"leaf","domain":"l3"}}}}`+"\n"+
			`{"n":2,"at":"2026-12-01T13:00:00Z","event":{"window_gone":{"name":"rack"}}}`+"\n")...))
	cut := write("cut.jsonl", text[:len(text)-9])
	for name, args := range map[string][]string{
		"replay":               {"-replay", file},
		"replay-at":            {"-replay", file, "-at", "3"},
		"replay-at-after":      {"-replay", file, "-at", "31s"},
		"replay-at-time":       {"-replay", file, "-at", "1970-01-01T00:00:31Z"},
		"replay-explain":       {"-replay", file, "-at", "7", "-explain", "dropped"},
		"replay-explain-end":   {"-replay", cut, "-explain", "film"},
		"replay-explain-run":   {"-replay", file, "-at", "2", "-explain", "film"},
		"replay-explain-who":   {"-replay", file, "-explain", "nobody"},
		"replay-explain-cut":   {"-replay", file, "-explain", "fil", "-at", "31s"},
		"replay-explain-two":   {"-replay", file, "-explain", "chat", "-at", "31s"},
		"replay-explain-one":   {"-replay", file, "-explain", "chat", "-at", "32s"},
		"replay-contradiction": {"-replay", other, "-at", "9"},
		"replay-unreadable":    {"-replay", broken, "-at", "99"},
		"replay-scenario":      {"-replay", "testdata/scenario.hcl"},
		"replay-nothing":       {"-at", "3", "testdata/scenario.hcl"},
		"replay-wrong-at":      {"-replay", file, "-at", "noon"},
		"replay-past-end":      {"-replay", file, "-at", "999"},
		"replay-before":        {"-replay", late, "-at", "2026-11-30T00:00:00Z"},
		"replay-beginning":     {"-replay", late},
		"replay-intact-part":   {"-replay", broken, "-at", "2", "-explain", "film"},
		"replay-no-file":       {"-replay", "none.jsonl"},
		"replay-json-why":      {"-replay", file, "-json", "-explain", "film"},
		"replay-and-play":      {"-replay", file, "-until", "5s"},
		"replay-windows":       {"-replay", windows},
	} {
		t.Run(name, func(t *testing.T) {
			code, out, errOut := runCLI(t.Context(), session{args: append([]string{"sim"}, args...)})
			if _, usage, cut := strings.Cut(errOut, "\n\nUsage"); cut && usage != "" {
				errOut, _, _ = strings.Cut(errOut, "\n\nUsage")
				errOut += "\n"
			}
			out = comparison.ReplaceAllString(out, "The current rules ...\n")
			got := transcript(session{args: append([]string{"sim"}, args...), address: "no agent"}, code, out, errOut)
			commandtest.CompareGolden(t, name, strings.ReplaceAll(got, dir+"/", ""))
		})
	}
	if code, out, _ := runCLI(t.Context(), session{args: []string{"sim", "-json", "-replay", file}}); code != exit.OK || !bytes.HasSuffix(text, []byte(out)) || out == "" {
		t.Errorf("exit %d; want the JSON output to repeat the recording, got:\n%s", code, out)
	}
	if code, out, _ := runCLI(t.Context(), session{args: []string{"sim", "-json", "-replay", "-", "-at", "2"}, stdin: string(text)}); code != exit.OK || strings.Count(out, "\n") != 2 {
		t.Errorf("exit %d; want 2 JSON lines with -at 2, got:\n%s", code, out)
	}
}

func TestReplay_Comparison(t *testing.T) {
	file := filepath.Join(t.TempDir(), "play.jsonl")
	if code, _, errOut := runCLI(t.Context(), session{args: []string{"sim", "-record", file, "testdata/scenario.hcl"}}); code != exit.OK {
		t.Fatal(errOut)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	current := string(text)
	earlier := strings.Replace(current, fmt.Sprint(`"rules_revision":`, replay.Revision), `"rules_revision":1`, 1)
	withoutDecisions := func(text string) string { // also drops the events after the first one with a decision
		before, _, _ := strings.Cut(text, `,"decisions":[`)
		return before + "}\n"
	}
	for name, c := range map[string]struct {
		text string
		code int
		want string
	}{
		"current rules match":  {current, exit.OK, `All \d+ decisions match the recording from gangd dev\.\n$`},
		"current rules differ": {withoutDecisions(current), 1, `has different decisions on replay\n +recorded:\n +nothing\n +replayed:\n +{"start"`},
		"earlier rules agree":  {earlier, exit.OK, `under earlier scheduling rules \(revision 1, now \d+\)\.\nThe current rules agree with every start and stop in these events\.\n$`},
		"earlier rules differ": {withoutDecisions(earlier), exit.OK, `first decide differently at event \d+, at 1970-.* UTC:\n  recorded: no such decision\n  current:  start film: attempt 1 on `},
	} {
		t.Run(name, func(t *testing.T) {
			code, out, errOut := runCLI(t.Context(), session{args: []string{"sim", "-replay", "-"}, stdin: c.text})
			if code != c.code || !regexp.MustCompile(c.want).MatchString(out+errOut) {
				t.Errorf("exit %d with\n%s%s\nwant exit %d with %s", code, out, errOut, c.code, c.want)
			}
		})
	}
}
