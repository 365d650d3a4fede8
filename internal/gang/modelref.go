package gang

import "strings"

// minDigestPrefix is the minimum number of hexadecimal digits with which a model reference can name a version.
const minDigestPrefix = 4

// SplitModel splits NAME@VERSION, where VERSION is a prefix of a manifest's digest.
// Any other text is a name without a version.
func SplitModel(ref string) (name, version string) {
	at := strings.LastIndexByte(ref, '@')
	version = ref[at+1:]
	if at < 1 || len(version) < minDigestPrefix || len(version) > 64 || strings.Trim(version, "0123456789abcdef") != "" {
		return ref, ""
	}
	return ref[:at], version
}

// ModelName strips the version from a model reference. Settings apply to all versions of a name.
func ModelName(ref string) string {
	name, _ := SplitModel(ref)
	return name
}
