package dirtar

import "path"

const (
	maxOmittedLinks = 1000
	// maxOmittedLinksPerFolder keeps one folder of links, such as a data set, from using up maxOmittedLinks.
	maxOmittedLinksPerFolder = 16
)

// omittedLinks records the links that a listing leaves out, so that a reader can tell which folders lack something.
type omittedLinks struct {
	names     []string
	perFolder map[string]int
}

// record adds an entry that was left out, if the reason shows that it is a link.
func (o *omittedLinks) record(name string, reason error) {
	if reason != errLinkOutside && reason != errLinkOmitted {
		return
	}
	folder := path.Dir(name)
	if len(o.names) == maxOmittedLinks || o.perFolder[folder] == maxOmittedLinksPerFolder {
		return
	}
	if o.perFolder == nil {
		o.perFolder = make(map[string]int)
	}
	o.perFolder[folder]++
	o.names = append(o.names, name)
}
