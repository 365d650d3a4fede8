package gang

import "regexp"

// FieldSource is the attribute that records where a gang's project came from. The CLI sets it.
const FieldSource = "source"

// maxBranchBytes is the length of a file name, which limits each component of a branch's name.
const maxBranchBytes = 255

// commitID matches the ID of a commit in a repository that uses SHA-1 or SHA-256.
var commitID = regexp.MustCompile(`^([0-9a-f]{40}|[0-9a-f]{64})$`)

// Source is the git revision of a gang's project, according to the client. It is not verified.
type Source struct {
	Commit string `json:"commit"`
	// Branch is empty for a detached HEAD.
	Branch string `json:"branch,omitempty"`
	// Modified is true if the uploaded files differ from those of the commit.
	Modified bool `json:"modified,omitempty"`
}

func (s *Source) validate(f *fieldErrors) {
	switch {
	case s == nil:
	case !commitID.MatchString(s.Commit):
		f.addInvalid(FieldSource, "commit must be the full ID of a git commit")
	case len(s.Branch) > maxBranchBytes:
		f.addInvalid(FieldSource, "branch must have at most %d bytes", maxBranchBytes)
	}
}
