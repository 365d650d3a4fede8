package project

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// packCase is a project, in the directory p, that a script creates. The script starts there, beside a directory c.
type packCase struct {
	script, include string
	// want lists the uploaded entries. message is part of the error, a warning or a note, and "" if there is none.
	want, message string
}

func (c packCase) run(t *testing.T) {
	dir, _ := runShell(t, "mkdir p c; touch c/a; cd p; "+c.script, nil)
	var messages, got string
	warn := func(format string, args ...any) { messages += fmt.Sprintf(format, args...) }
	archive, err := Pack(t.Context(), filepath.Join(dir, "p"), testOptions(t, warn, strings.Fields(c.include)...))
	if err != nil {
		messages += err.Error()
	} else if len(archive.Parts) > 0 {
		got = unpackedNames(t, archive)
	}
	for _, note := range archive.Notes() {
		if c.message != "" || !strings.HasPrefix(note, "copied") { // most cases follow a link
			messages += note
		}
	}
	if got != c.want || !strings.Contains(messages, c.message) || c.message == "" && messages != "" {
		t.Errorf("got %q and the messages %q, want %q and %q", got, messages, c.want, c.message)
	}
}

func TestPack_LinksOutOfTheProject(t *testing.T) {
	const venv = "mkdir -p v/bin ~/.pyenv; touch v/pyvenv.cfg ~/.pyenv/python; "
	for name, c := range map[string]packCase{
		"file and directories": {script: "mkdir ../e; chmod +x ../c/a; ln -s ../c/a b; ln -s ../c ../e .", want: "b* c/a* e/"},
		"absolute":             {script: `touch ~/b; ln -s "$(dirname $PWD)/c" ~/b .`, want: "b c/a", message: "copied    b, c"},
		"chain":                {script: "ln -s c ../d; ln -s ../d e; ln -s e f; ln -s f/a g", want: "e/a f>e g>e/a"},
		"links in the target":  {script: "mkdir ../d; touch b; ln -s ../c .; ln -s ../d ../p/b ../c; ln -s ../c ../d", want: "b c/a c/b>../b c/d/c>.."},
		"cycle":                {script: "ln -s a b; ln -s b a", want: "a>b b>a"},
		"dangling":             {script: "ln -s ../gone a", want: "a>../gone", message: "does not exist"},
		"only on the nodes":    {script: "ln -s /nfs/gone a", want: "a>/nfs/gone"},
		"shared storage":       {script: "ln -s /usr/share d; ln -s d/misc e", want: "d>/usr/share e>/usr/share/misc", message: "d -> /usr/share"},
		"chain to shared":      {script: "ln -s /usr/share ~/d; ln -s ~/d .", want: "d>/usr/share", message: "d -> /usr/share"},
		"hides an include":     {script: "ln -s /usr/bin d", include: "d/env", message: "include the link itself"},
		"link to environment":  {script: "cd ..; " + venv + "ln -s ../v p", want: "v>../v"},
		"environment":          {script: venv + "ln -s /usr/bin/env v/bin/a; ln -s a v/bin/b", want: "v/bin/a>/usr/bin/env v/bin/b>a v/pyvenv.cfg"},

		"target's rules":     {script: "touch ../c/b; echo b >../c/.gitignore; ln -s ../c .", want: "c/.gitignore c/a"},
		"project's rules":    {script: `mkdir ../c/d; touch ../c/{b.pt,d/e}; printf '*.pt\n/c/d/\n' >.gitignore; ln -s ../c .`, want: ".gitignore c/a"},
		"repository's rules": {script: "touch ../c/b; ln -s ../c .; cd ..; echo p/c/b >.gitignore; repo", want: "c/a"},
		"ignored directory":  {script: "echo c/ >.gitignore; ln -s ../c .", want: ".gitignore"},
		"ignored target":     {script: "ln -s ../c .; cd ..; echo /c >.gitignore; repo", want: "c/a"},
		"ignored inside":     {script: "mkdir d; touch d/a; echo d >.gitignore; ln -s d e", include: "e", want: ".gitignore d/a e>d"},
		"included":           {script: "touch ../c/{b,d}; printf 'b\nd' >../c/.gitignore; echo c >.gitignore; ln -s ../c .", include: "c c/d", want: ".gitignore c/.gitignore c/a c/d"},

		"tracked":          {script: "ln -s ../c .; repo", message: `the link "c": its target`},
		"tracked included": {script: "ln -s ../c .; repo", include: "c", want: "c/a"},
		"hidden":           {script: "mkdir -p ~/.config/a; ln -s ~/.config/a .", message: "is hidden"},
		"a tool's log":     {script: "mkdir ~/.cache; touch ~/.cache/a.log b; ln -s ~/.cache/a.log .", want: "b"},
		"hidden file":      {script: "touch ~/.history; ln -s ~/.history a", message: "is hidden"},
		"hidden included":  {script: "mkdir -p ~/.cache/m/{s,b}; touch ~/.cache/m/b/w; ln -s ../b/w ~/.cache/m/s; ln -s ~/.cache/m/s .", include: "s", want: "s/w"},
		"shared settings":  {script: "touch ../.python-version; ln -s ../.python-version .", want: ".python-version"},
		"home":             {script: "ln -s ~ h", include: "h", message: "home directory"},
		"keys":             {script: "mkdir ~/.ssh; ln -s ~/.ssh k; repo", include: "k", message: "credentials"},
		"ancestor":         {script: "ln -s .. up", message: "contains the link itself"},
		"special file":     {script: "mkfifo ../f; ln -s ../f .", message: "special file"},
		"too large":        {script: "truncate -s 2G ../c/a; ln -s ../c .", message: "these links count too: c."},
	} {
		t.Run(name, c.run)
	}
}
