package gang

import (
	"slices"
	"strings"
	"unicode"
)

// A GPU model is a product and its memory, such as "H100-80GB". PCIe and NVL cards are models of
// their own, such as "H100-80GB-PCIe", so no gang mixes them with SXM modules: they can have
// fewer SMs, and cuBLAS promises identical results only for identical SM counts.
var cardSuffixes = []string{"-NVL", "-PCIe"}

// sxmSuffix, in a request, excludes the cards.
const sxmSuffix = "-SXM"

// GPUVariant returns the suffix that a GPU's model gets for NVML's product name, such as
// "-PCIe" for "NVIDIA H100 PCIe", or "".
func GPUVariant(product string) string {
	words := strings.FieldsFunc(product, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	for _, suffix := range cardSuffixes {
		if slices.ContainsFunc(words, func(w string) bool { return strings.EqualFold(w, suffix[1:]) }) {
			return suffix
		}
	}
	return ""
}

// GPUBaseModel returns a model without its variant, as Nomad names it.
func GPUBaseModel(model string) string {
	for _, suffix := range cardSuffixes {
		model = strings.TrimSuffix(model, suffix)
	}
	return strings.TrimSuffix(model, sxmSuffix)
}

// GPUMatches reports whether a model meets a request. An empty request matches every model, one
// without a variant matches all variants, and one without a size, such as "H100", all sizes.
func GPUMatches(request, model string) bool {
	if request == "" || request == model {
		return true
	}
	base, wanted := GPUBaseModel(model), GPUBaseModel(request)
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

// GPUSpeed looks a model up in speeds by GPU model. The entry for its variant takes precedence,
// and the default is 1.
func GPUSpeed(speeds map[string]float64, model string) float64 {
	if len(speeds) == 0 {
		return 1
	}
	for _, name := range [...]string{model + sxmSuffix, model, GPUBaseModel(model)} {
		if speed, found := speeds[name]; found {
			return speed
		}
	}
	return 1
}

// NominalGPUMemory is the size in MiB with which gpu_memory is compared: what the GPU reports,
// rounded up to a whole GiB. A board keeps some memory for itself, so an 80 GiB H100 reports 81,559 MiB.
func NominalGPUMemory(reportedMiB int) int {
	const gib = 1024
	return (reportedMiB + gib - 1) / gib * gib
}
