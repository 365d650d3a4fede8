package video

import "slices"

// IsHEIF reports whether content begins like a HEIC or AVIF image, by its major brand.
func IsHEIF(content []byte) bool {
	return len(content) >= 12 && string(content[4:8]) == "ftyp" &&
		slices.Contains([]string{"avif", "avis", "heic", "heix", "mif1"}, string(content[8:12]))
}
