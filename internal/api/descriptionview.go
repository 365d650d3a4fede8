package api

import (
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// maxDescribedArgBytes limits the arguments in a description, and so the size of a list.
const maxDescribedArgBytes = 1024

// descriptionView returns the description of a gang, or of a list's row.
func descriptionView(g ganginfo.Status) client.Description {
	d := g.Description
	if g.Spec != nil {
		d = g.Spec.Description()
	}
	return client.Description{Command: d.Command, Args: shortenArgs(d.Args), Labels: d.Labels, Source: (*client.Source)(d.Source)}
}

// shortenArgs replaces the middle of long arguments with "...". The start names the script, and the end usually has
// the options that a sweep varies.
func shortenArgs(args []string) []string {
	const separator = "\x00" // no argument contains it
	const half = maxDescribedArgBytes / 2
	all := strings.Join(args, separator)
	if len(all) <= maxDescribedArgBytes {
		return args
	}
	shortened := strings.ToValidUTF8(all[:half]+"..."+all[len(all)-half:], "")
	return strings.Split(shortened, separator)
}
