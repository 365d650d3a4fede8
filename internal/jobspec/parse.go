package jobspec

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/gangd/gangd/internal/textfile"
)

// Detect reports whether a file is a Nomad job, in HCL or in Nomad's JSON.
func Detect(src []byte) bool {
	src = textfile.Normalize(src)
	if isJSON(src) {
		return true
	}
	// Scan tokens rather than parse the file, so that a job with syntax errors is still detected, and Nomad reports them.
	tokens, _ := hclsyntax.LexConfig(src, "", hcl.InitialPos)
	depth := 0
	for i, token := range tokens {
		switch token.Type {
		case hclsyntax.TokenOBrace:
			depth++
		case hclsyntax.TokenCBrace:
			depth--
		case hclsyntax.TokenIdent:
			labelled := tokens[i+1].Type == hclsyntax.TokenOQuote || tokens[i+1].Type == hclsyntax.TokenIdent
			if depth == 0 && labelled && string(token.Bytes) == "job" {
				return true
			}
		}
	}
	return false
}

func isJSON(src []byte) bool {
	var file struct{ Job, TaskGroups json.RawMessage }
	return json.Unmarshal(src, &file) == nil && (file.Job != nil || file.TaskGroups != nil)
}

// Source is a job file and its variables.
type Source struct {
	// Path is "-" for standard input.
	Path    string
	Content []byte
	// Vars are NAME=VALUE assignments.
	Vars, VarFiles []string
}

// Parse returns a job as JSON. It evaluates HCL with the nomad command, which contacts no server for that.
func Parse(ctx context.Context, s Source) ([]byte, error) {
	content := textfile.Normalize(s.Content)
	if isJSON(content) {
		if len(s.Vars)+len(s.VarFiles) > 0 {
			return nil, errors.New("-var and -var-file require HCL, but the job is JSON")
		}
		return content, nil
	}
	args := []string{"job", "run", "-no-color", "-output"}
	for _, file := range s.VarFiles {
		args = append(args, "-var-file="+file)
	}
	for _, assignment := range s.Vars {
		args = append(args, "-var="+assignment)
	}
	cmd := exec.CommandContext(ctx, "nomad", append(args, s.argument(content))...)
	cmd.Stdin = bytes.NewReader(content)
	// Nomad would copy these into the job, where they would look like the file's own settings.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return name == "CONSUL_HTTP_TOKEN" || name == "VAULT_TOKEN" || name == "VAULT_NAMESPACE"
	})
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("nomad cannot parse the job: %s%s", bytes.TrimSpace(exit.Stderr), escapeHint(exit.Stderr, content))
	} else if errors.Is(err, exec.ErrNotFound) {
		return nil, errors.New("a Nomad job requires the nomad command on PATH; or pass the JSON from `nomad job run -output`")
	}
	return out, err
}

// errorPosition matches the line number in an HCL diagnostic, as in "job.hcl:14,3-9: ".
var errorPosition = regexp.MustCompile(`:(\d+),[\d,-]+: `)

// escapeHint explains how to pass ${...} to a shell, if Nomad's error concerns an interpolation or a line that has one.
func escapeHint(diagnostics, src []byte) string {
	n := 0
	lines := strings.Split("\n"+string(src), "\n") // line numbers start at 1
	if at := errorPosition.FindSubmatch(diagnostics); at != nil {
		n, _ = strconv.Atoi(string(at[1]))
	}
	if bytes.Contains(diagnostics, []byte("interpolation")) || n < len(lines) && strings.Contains(lines[n], "${") {
		return "\nIf a ${...} is meant for a shell, write it as $$${...} in args, or as $${...} in a template block."
	}
	return ""
}

// argument returns the file argument for the nomad command. It is the path if Nomad can read the file again, so that
// its errors and file() refer to the right place.
func (s Source) argument(content []byte) string {
	info, err := os.Stat(s.Path)
	if s.Path == "-" || err != nil || !info.Mode().IsRegular() || !bytes.Equal(content, s.Content) {
		return "-"
	}
	// Nomad fetches its argument with go-getter, which gives these characters a meaning.
	path, err := filepath.Abs(s.Path)
	if err != nil || strings.ContainsAny(path, "?#%:") {
		return "-"
	}
	return path
}
