package runfile

import (
	"regexp"
	"strconv"
	"strings"
)

// sizeAssignment matches the attributes that an agent names when it suggests another size.
var sizeAssignment = regexp.MustCompile(`\b(gpus|gpus_per_node) = `)

// fileAdvice maps the other advice for gang files to its equivalent for options.
var fileAdvice = strings.NewReplacer(
	"set read_only = true", "omit :rw",
	"require a checkpoint block", "require -checkpoint",
	"has a launcher; use files", "has a launcher; pass -project= to upload nothing",
	"put large input in an uploaded file", "put large input in a file of the project",
)

// Reword rewrites a refusal, whose advice names the attributes of a gang file, so that it names options.
func (o *Options) Reword(reason string) string {
	if _, err := strconv.Atoi(o.nodes); err == nil { // the count would contradict any other size
		reason = strings.Replace(reason, "it would fit with ", "without -nodes, it would fit with ", 1)
	}
	return sizeAssignment.ReplaceAllStringFunc(fileAdvice.Replace(reason), func(match string) string {
		return "-" + optionName(strings.TrimSuffix(match, " = ")) + " "
	})
}
