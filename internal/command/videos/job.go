package videos

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"unicode"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
)

// jobState says how far a job has come. The values appear in the output of -json.
type jobState string

const (
	notSubmitted jobState = "not_submitted"
	submitted    jobState = "submitted"
	saved        jobState = "saved"
	failed       jobState = "failed"
)

// job is the work for one prompt. Only the stage that holds a job uses it, and only the reporter changes its state.
type job struct {
	prompt
	// name is the name of the job's file. In a directory, it lacks the extension, which depends on the content.
	name string
	// digest identifies the account, the name and the whole request.
	digest string

	state jobState
	// try counts the job's earlier videos that gave no file. Each try has its own idempotency key.
	try int
	// video is the last known status of this try, or nil.
	video *client.Video
	// path is set if the state is saved, and failure if it is failed.
	path    string
	failure *cmdline.ErrorReport
}

// newJobs returns a job for each prompt. A job's name and digest do not depend on the prompt's position, so they stay
// the same when other lines are added, edited or moved. Repeated prompts are numbered.
func newJobs(prompts []prompt, account string, request client.VideoRequest, out output) []*job {
	options, _ := json.Marshal([]any{account, request, request.Inputs}) // strings and images always encode
	optionsSum := sha256.Sum256(options)
	uses := make(map[string]int)
	var jobs []*job
	for _, p := range prompts {
		name := out.fileName
		if name == "" {
			name = nameOfPrompt(p.text)
		}
		uses[name]++
		if uses[name] > 1 {
			name = fmt.Sprintf("%s-%d", name, uses[name])
		}
		sum := sha256.Sum256(fmt.Appendf(nil, "%x\x00%s\x00%s", optionsSum, name, p.text))
		jobs = append(jobs, &job{prompt: p, name: name, digest: fmt.Sprintf("%x", sum[:16]), state: notSubmitted})
	}
	return jobs
}

// maxNameRunes limits the part of a file name that comes from the prompt's words. A name has at most 255 bytes.
const maxNameRunes = 40

// nameOfPrompt returns a prompt's first words and a hash of all of it, such as "a-white-boat-0f3c9a1e".
func nameOfPrompt(text string) string {
	words := strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return !unicode.In(r, unicode.L, unicode.M, unicode.N) })
	start := []rune(strings.Join(words, "-"))
	start = start[:min(len(start), maxNameRunes)]
	sum := sha256.Sum256([]byte(text))
	return strings.TrimPrefix(fmt.Sprintf("%s-%x", strings.TrimSuffix(string(start), "-"), sum[:4]), "-")
}

// results is the output of -json.
type results struct {
	Videos []result `json:"videos"`
}

// result is the outcome of one prompt.
type result struct {
	Line   int                  `json:"line,omitempty"`
	Prompt string               `json:"prompt"`
	State  jobState             `json:"state"`
	File   string               `json:"file,omitempty"`
	Error  *cmdline.ErrorReport `json:"error,omitempty"`
	Video  *client.Video        `json:"video,omitempty"`
}

func resultsOf(jobs []*job) results {
	var all results
	for _, j := range jobs {
		all.Videos = append(all.Videos, result{Line: j.line, Prompt: j.text, State: j.state, File: j.path, Error: j.failure, Video: j.video})
	}
	return all
}
