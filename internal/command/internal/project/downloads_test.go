package project

import (
	"strings"
	"testing"
)

// downloadFunction defines "download DIR [FIELDS]" for a script.
const downloadFunction = `download() { mkdir -p $1; touch $1/model; echo "{\"id\": \"a\"${2:+, $2}}" >$1/.gangd-download; }; `

func TestPack_LeavesOutDownloads(t *testing.T) {
	for name, c := range map[string]packCase{
		"untracked":          {script: "touch a; download out; mkdir out/d", want: "a", message: "left out  out "},
		"tracked":            {script: "touch a; download d/out; repo", want: "a d/", message: "left out  d/out "},
		"with a repository":  {script: "touch a; download out; cd out; repo", want: "a", message: "left out  out "},
		"marker is ignored":  {script: "echo '.g*' >.gitignore; touch a; download out", want: "a", message: "left out  out "},
		"ignored":            {script: "echo out >.gitignore; download out", want: ".gitignore"},
		"moved aside":        {script: `touch a; download out.a '"moved_aside": true'`, want: "a"},
		"user's directory":   {script: `touch a; download out '"existed": true'`, want: "a out/", message: "left out  out "},
		"behind a link":      {script: "touch a; download ../out; ln -s ../out .", want: "a", message: "left out  out "},
		"unfinished":         {script: "touch a; for d in b.gangd-partial .gangd-ABCDEFGHIJKLMNOPQRSTUVWXYZ; do mkdir $d; touch $d/c; done", want: "a"},
		"nothing else":       {script: "download out", message: "left out  out "},
		"the project itself": {script: "download .", want: "model"},
		"included":           {script: "download out; download out/d", include: "out", want: "out/d/model out/model"},
		"one file included":  {script: "download out; touch out/b", include: "out/b", want: "out/b"},
	} {
		c.script = downloadFunction + c.script
		t.Run(name, c.run)
	}
}

func TestCheckArguments_RefusesAnInputThatIsLeftOut(t *testing.T) {
	dir, _ := runShell(t, downloadFunction+"touch a; download first; download out; download used; download own; mkdir own/own", nil)
	t.Chdir(dir)
	archive, err := Pack(t.Context(), ".", testOptions(t, t.Errorf, "used/model"))
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	for line, wantRefusal := range map[string]bool{
		"eval first/model": true, "eval --from=./first/": true, "train --resume out/model": true,
		"eval used/model used": false, "train --to out": false, "train --to first/new": false, "train --to own": false, "train a . ..": false,
	} {
		if err := archive.CheckArguments(strings.Fields(line), "out"); (err != nil) != wantRefusal {
			t.Errorf("%s: got %v", line, err)
		}
	}
}
