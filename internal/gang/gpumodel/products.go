package gpumodel

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// family is a GPU product line. words identify it in NVML's product name, model is gangd's name for it, and sizesGB
// are the memory sizes in which it is sold.
type family struct {
	words   string
	model   string
	sizesGB []uint64
}

// families lists the advertised memory sizes, because rounding cannot recover them: the driver's figure excludes the
// memory that the board reserves.
var families = []family{
	{"GB300", "GB300", []uint64{288}},
	{"GB200", "GB200", []uint64{186}},
	{"B300", "B300", []uint64{288}},
	{"B200", "B200", []uint64{180}},
	{"GH200", "GH200", []uint64{96, 144}},
	{"H200", "H200", []uint64{141}},
	{"H100", "H100", []uint64{64, 80, 94, 96}},
	{"H800", "H800", []uint64{80, 94}},
	{"H20", "H20", []uint64{96, 141}},
	{"A100", "A100", []uint64{40, 80}},
	{"A800", "A800", []uint64{40, 80}},
	{"RTX PRO 6000", "RTXPRO6000", []uint64{96}},
	{"RTX 6000 Ada", "RTX6000ADA", []uint64{48}},
	{"RTX A6000", "RTXA6000", []uint64{48}},
	{"RTX 5090", "RTX5090", []uint64{32}},
	{"RTX 4090", "RTX4090", []uint64{24}},
	{"RTX 3090", "RTX3090", []uint64{24}},
	{"L40S", "L40S", []uint64{48}},
	{"L40", "L40", []uint64{48}},
	{"L4", "L4", []uint64{24}},
	{"A40", "A40", []uint64{48}},
	{"A30", "A30", []uint64{24}},
	{"A10G", "A10G", []uint64{24}},
	{"A10", "A10", []uint64{24}},
	{"A16", "A16", []uint64{16}},
	{"A2", "A2", []uint64{16}},
	{"V100", "V100", []uint64{16, 32}},
	{"T4", "T4", []uint64{16}},
}

// Name returns the model name by which gangs request a GPU, such as "H100-80GB", given NVML's product name and
// memory size. It omits the memory type and the form factor, which the leader adds with Variant. An unknown
// product keeps the words of its name.
func Name(name string, memoryMiB uint64) string {
	words := splitName(name)
	for _, f := range families {
		if containsPhrase(words, splitName(f.words)) {
			return fmt.Sprintf("%s-%dGB", f.model, nearestSizeGB(f.sizesGB, memoryMiB))
		}
	}
	const mibPerGiB = 1024
	kept := make([]string, 0, len(words))
	for _, w := range words {
		if w != "NVIDIA" && w != "TESLA" && w != "GEFORCE" && w != "QUADRO" && !strings.HasSuffix(w, "GB") {
			kept = append(kept, w)
		}
	}
	if len(kept) == 0 {
		kept = []string{"GPU"}
	}
	return fmt.Sprintf("%s-%dGB", strings.Join(kept, "-"), (memoryMiB+mibPerGiB-1)/mibPerGiB)
}

var memoryInName = regexp.MustCompile(`(?i)\b(\d{1,3})GB\b`)

// FromProduct converts a product name, such as "NVIDIA H100 80GB HBM3" or "Tesla T4", to the value of a gang's
// gpu attribute. The result has a memory size only if the name does. It is "" if the name is only a brand.
func FromProduct(name string) string {
	variant := Variant(name)
	if slices.ContainsFunc(splitName(name), func(word string) bool { return strings.HasPrefix(word, "SXM") || word == "HBM3" }) {
		variant = sxmSuffix
	}
	if match := memoryInName.FindStringSubmatch(name); match != nil {
		gigabytes, _ := strconv.ParseUint(match[1], 10, 64)
		return Name(name, gigabytes*1024) + variant
	}
	if product := withoutSize(Name(name, 0)); product != "GPU" {
		return product + variant
	}
	return ""
}

func splitName(name string) []string {
	return strings.FieldsFunc(strings.ToUpper(name), func(r rune) bool {
		return (r < 'A' || r > 'Z') && (r < '0' || r > '9')
	})
}

// containsPhrase reports whether the words of phrase appear consecutively in words.
func containsPhrase(words, phrase []string) bool {
	for i := 0; i+len(phrase) <= len(words); i++ {
		if strings.Join(words[i:i+len(phrase)], " ") == strings.Join(phrase, " ") {
			return true
		}
	}
	return false
}

// nearestSizeGB returns the size that is closest to the memory that the driver reports.
func nearestSizeGB(sizesGB []uint64, memoryMiB uint64) uint64 {
	distance := func(gb uint64) uint64 {
		mib := gb * 1024
		return max(mib, memoryMiB) - min(mib, memoryMiB)
	}
	best := sizesGB[0]
	for _, gb := range sizesGB[1:] {
		if distance(gb) < distance(best) {
			best = gb
		}
	}
	return best
}
