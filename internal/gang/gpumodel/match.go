package gpumodel

import (
	"slices"
	"strings"
	"unicode"
)

// cardSuffixes are the model suffixes of plug-in cards. An SXM module has no suffix.
var cardSuffixes = []string{"-NVL", "-PCIe"}

// sxmSuffix appears only in requests, where it excludes the plug-in cards.
const sxmSuffix = "-SXM"

// Variant returns the suffix that a GPU's model gets for NVML's product name, such as
// "-PCIe" for "NVIDIA H100 PCIe", or "".
func Variant(product string) string {
	words := strings.FieldsFunc(product, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	for _, suffix := range cardSuffixes {
		if slices.ContainsFunc(words, func(w string) bool { return strings.EqualFold(w, suffix[1:]) }) {
			return suffix
		}
	}
	return ""
}

// Base returns a model without its variant, as Nomad names it.
func Base(model string) string {
	for _, suffix := range cardSuffixes {
		model = strings.TrimSuffix(model, suffix)
	}
	return strings.TrimSuffix(model, sxmSuffix)
}

// Matches reports whether a model satisfies a request. An empty request matches every model. A request without a
// variant matches all variants, and a request without a memory size, such as "H100", matches all sizes.
func Matches(request, model string) bool {
	if request == "" || request == model {
		return true
	}
	base, wanted := Base(model), Base(request)
	variant := request[len(wanted):]
	return (wanted == base || wanted == withoutSize(base)) && (variant == "" || strings.TrimSuffix(variant, sxmSuffix) == model[len(base):])
}

// withoutSize turns "H100-80GB" into "H100".
func withoutSize(model string) string {
	if i := strings.LastIndexByte(model, '-'); i > 0 && strings.HasSuffix(model, "GB") {
		return model[:i]
	}
	return model
}

// Speed returns a GPU model's entry in speeds, or 1 if it has none. An entry for the model's variant takes precedence
// over one for its base model.
func Speed(speeds map[string]float64, model string) float64 {
	if len(speeds) == 0 {
		return 1
	}
	for _, name := range [...]string{model + sxmSuffix, model, Base(model)} {
		if speed, found := speeds[name]; found {
			return speed
		}
	}
	return 1
}

// NominalMemory returns the size in MiB with which gpu_memory is compared. That is the reported size, rounded up to a
// whole GiB. A board keeps some memory for itself, so an 80 GiB H100 reports 81,559 MiB.
func NominalMemory(reportedMiB int) int {
	const gib = 1024
	return (reportedMiB + gib - 1) / gib * gib
}
