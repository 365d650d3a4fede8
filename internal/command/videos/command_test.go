package videos

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
)

func TestOutput_IsTheSameOnAndOffATerminal(t *testing.T) {
	const want = `==> 1 video of clip, 640x360, 2 s: 1 to render for 0.006 USD
    accepted  video_0
    saved     sub/night.mp4 (clip@v1, seed 7; ignored: typo)
    warning   sub/night.mp4: The video is mostly black.
==> 1 of 1 video saved after 3.0s
`
	for _, isLive := range []bool{false, true} {
		withAPI(t, 1, func(t *testing.T, api *fakeAPI) {
			api.isLive = isLive
			got := api.expect(exit.OK, "night", "-o", "sub/night.mp4", "-input", "typo=1")
			if commandtest.Screen(got.out) != want || got.errOut != "Warning: clip ignores typo\n" {
				t.Errorf("live %t: got\n%s%s", isLive, commandtest.Screen(got.out), got.errOut)
			}
			if strings.Contains(got.out, "0%  waiting for GPUs  ETA 2s") != isLive {
				t.Errorf("live %t: the progress is wrong in %q", isLive, got.out)
			}
		})
	}
}

func TestOutput_JSONHasEveryPromptInOrder(t *testing.T) {
	withAPI(t, 1, func(t *testing.T, api *fakeAPI) {
		api.stdin = "refused\n\nA boat!\n"
		got := api.expect(exit.Refused, "-json", "-f", "-", "-o", "out")
		var printed results
		must(t, json.Unmarshal([]byte(got.out), &printed))
		refused, boat := printed.Videos[0], printed.Videos[1]
		if refused.State != "failed" || refused.Error.Code != "invalid_value" || boat.State != "saved" || boat.Line != 3 || boat.Video.Version != "clip@v1" {
			t.Errorf("got %s", got.out)
		}
		if content, err := os.ReadFile(boat.File); string(content) != "video_0: A boat!" {
			t.Errorf("%s holds %q: %v", boat.File, content, err)
		}
	})
}

func TestOptions_BecomeFieldsOfTheRequest(t *testing.T) {
	withAPI(t, 1, func(t *testing.T, api *fakeAPI) {
		must(t, os.WriteFile("a.gif", []byte("GIF89a"), 0o644))
		api.expect(exit.OK, strings.Fields("-model clip@b184 -size 720p -seconds 4 -tier batch -seed 18446744073709551615 -negative-prompt blur "+
			"-image a.gif -input Style=a=b -input-image last=a.gif -- -boat")...)
		const image = `{"image_url":"data:image/gif;base64,R0lGODlh"}`
		const want = `{"input_reference":` + image + `,"last":` + image + `,"model":"clip@b184","negative_prompt":"blur","prompt":"-boat",` +
			`"seconds":"4","seed":"18446744073709551615","size":"720p","style":"a=b","tier":"batch"}`
		if got := api.videos[0].body; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	})
}

func TestMistakes_FailOnceBeforeAnyVideo(t *testing.T) {
	for _, c := range []struct {
		line string
		code int
		want string
	}{
		{"-size 1x1 -f prompts.txt -o out", exit.Refused, "invalid_value size"},
		{"-input prompt=a -f prompts.txt -o out", exit.Refused, `"prompt" is also set`},
		{"-o prompts.txt/a.mp4 boat", exit.Refused, "cannot write to prompts.txt/a.mp4"},
		{"-cancel -o out", exit.Refused, "no videos were submitted for out"},
		{"", exit.Usage, "give a prompt"},
		{"a white boat", exit.Usage, "put the prompt in quotes"},
		{"prompts.txt", exit.Usage, "use -f prompts.txt"},
		{"-f prompts.txt boat", exit.Usage, "not both"},
		{"-f prompts.txt -o prompts.txt", exit.Usage, "must be a directory"},
		{"-o - boat", exit.Usage, "standard output"},
		{"-o /dev/null boat", exit.Usage, "must be a regular file"},
		{"-model= boat", exit.Usage, "must not be empty"},
		{"-seed 1 -input seed=2 boat", exit.Usage, "seed is already set"},
		{"-input steps boat", exit.Usage, "equals sign"},
		{"-image missing.png boat", exit.Usage, "missing.png"},
		{"-f missing.txt", exit.Usage, "missing.txt"},
		{"-f -", exit.Usage, "<stdin> has no prompts"},
		{"caf\xe9", exit.Usage, "not UTF-8"},
	} {
		withAPI(t, 1, func(t *testing.T, api *fakeAPI) {
			writePrompts(t, "a", "b")
			got := api.expect(c.code, strings.Fields(c.line)...)
			requireText(t, got.errOut, c.want)
			if entries, _ := os.ReadDir("."); strings.Count(got.errOut, "Error:") != 1 || api.requests > 1 || len(entries) != 1 {
				t.Errorf("%s: %d requests and %d files, with %s", c.line, api.requests, len(entries), got.errOut)
			}
		})
	}
}

func TestPrompts_AreReadAsEditorsSaveThem(t *testing.T) {
	const windows = "a café\r\n\r\n#1 boat, \"red\"\r\n"
	utf16 := func(order unicode.Endianness, mark unicode.BOMPolicy) string {
		text, err := unicode.UTF16(order, mark).NewEncoder().String(windows)
		must(t, err)
		return text
	}
	want := []prompt{{"a café", 1}, {`#1 boat, "red"`, 3}}
	for _, src := range []string{
		windows, "\ufeff" + windows, utf16(unicode.LittleEndian, unicode.UseBOM), utf16(unicode.BigEndian, unicode.UseBOM),
		"a café\r\r#1 boat, \"red\"", " a café\t\n\u00a0\u200b\n\ufeff#1 boat, \"red\"\n\n\x1a",
		"\x1b[32ma café\x1b[0m\n\n#1 \x1b[01;31m\x1b[Kboat\x1b[m\x1b[K, \"red\"\n",
		"a\u00a0café\n\n#1\u00a0boat, \"red\"\n",
	} {
		if got, err := parsePrompts("p.txt", []byte(src)); !slices.Equal(got, want) {
			t.Errorf("%q: got %v, %v", src, got, err)
		}
	}
	for src, want := range map[string]string{
		"a boat\na caf\xe9\n":                          "p.txt:2: the line is not UTF-8",
		utf16(unicode.LittleEndian, unicode.IgnoreBOM): "p.txt:1: the line is not UTF-8",
		"\ufeff\r\n \r\n":                              "p.txt has no prompts",
	} {
		if _, err := parsePrompts("p.txt", []byte(src)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", src, err, want)
		}
	}
}

// The hashes are those that sha256sum prints.
func TestNames_ComeFromThePrompt(t *testing.T) {
	for text, want := range map[string]string{
		"../A boat, at 5!":      "a-boat-at-5-b4735ebc",
		"白い船":                   "白い船-b29e3a85",
		"?":                     "8a8de823",
		strings.Repeat("x", 99): strings.Repeat("x", 40) + "-d0621fdd",
	} {
		if got := nameOfPrompt(text); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
