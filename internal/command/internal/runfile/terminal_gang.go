package runfile

import "slices"

// IsTerminalCommand reports whether a gang's command line is the one that holds the GPUs for "gangd run -t".
func IsTerminalCommand(argv []string) bool { return slices.Equal(argv, holdCommand()) }
