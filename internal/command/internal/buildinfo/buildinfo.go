// Package buildinfo holds the version of the gangd binary.
package buildinfo

import "fmt"

// Set by Main.
var (
	Version = "dev"
	Commit  = ""
)

func String() string {
	if Commit == "" {
		return "gangd " + Version
	}
	return fmt.Sprintf("gangd %s (%s)", Version, Commit)
}
