package gang

import "slices"

// MaxInputParts limits the parts of a gang's inputs, so that a run order stays within the link's message size.
const MaxInputParts = 2 * MaxArraySize

// PipelineRun holds what a keeper needs to run an array element, or a gang that receives the output of other gangs.
type PipelineRun struct {
	Array *ArrayElement `json:"array,omitempty"`
	// ArrayIndexes lists all indexes of the array, in the syntax of ParseArray.
	ArrayIndexes string `json:"array_indexes,omitempty"`
	// Inputs holds the parts of each input. An input without parts is an empty directory.
	Inputs map[string][]InputPart `json:"inputs,omitempty"`
}

// InputPart is one stored object of an input.
type InputPart struct {
	Artifact
	// Element is the array index under which the part appears in the input. It is empty if the input comes from a single gang.
	Element string `json:"element,omitempty"`
	// Directory means that the part is the archive of the output directory of Member.
	Directory bool `json:"directory,omitempty"`
	Member    int  `json:"member,omitempty"`
	// Source is set instead of the artifact if the keeper must list the output in the blob store. It is an excerpt of
	// the producing gang's record, with only the fields that the listing needs.
	Source *Record `json:"source,omitempty"`
}

// InputParts returns the gang's output or thumbnail as parts of a dependent gang's input.
func (r *Record) InputParts(thumbnail bool, element string) []InputPart {
	part := func(a *Artifact) InputPart {
		return InputPart{Artifact: Artifact{Key: a.Key, SHA256: a.SHA256, Bytes: a.Bytes}, Element: element}
	}
	file := r.Artifact
	directories := r.Outputs
	if thumbnail {
		file = r.Thumbnail
		directories = nil
	}
	if r.MoreOutput && !thumbnail {
		return []InputPart{{Element: element, Source: r.outputSource()}}
	}
	if file != nil && len(directories) == 0 {
		return []InputPart{part(file)}
	}
	var parts []InputPart
	for _, o := range directories {
		p := part(o.Artifact(r.ID))
		p.Directory = true
		p.Member = o.Member
		parts = append(parts, p)
	}
	return parts
}

// outputSource returns the part of the record that says which files are its output.
func (r *Record) outputSource() *Record {
	source := &Record{ID: r.ID, State: r.State, Attempt: r.Attempt, Outputs: r.Outputs, MoreOutput: r.MoreOutput}
	for _, a := range r.Attempts {
		if a.WrongFrom > 0 {
			source.Attempts = append(source.Attempts, Attempt{N: a.N, WrongFrom: a.WrongFrom})
		}
	}
	for _, p := range r.Partial {
		if p.Key != "" {
			source.Partial = append(source.Partial, p)
		}
	}
	return source
}

// InputProtocol returns the version of the link protocol that a keeper needs to read the gang's output as an input.
func (r *Record) InputProtocol() int {
	if r.MoreOutput || slices.ContainsFunc(r.Outputs, func(o Output) bool { return o.Pieces }) {
		return DeliveryProtocol
	}
	return MinLinkProtocol
}
