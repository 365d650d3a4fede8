package gang

import (
	"slices"
	"testing"
)

func TestGPUVariant_FromProduct(t *testing.T) {
	for product, want := range map[string]string{
		"NVIDIA H100 80GB HBM3": "", "NVIDIA A100-SXM4-40GB": "", "": "", "NVIDIA GB200 NVL72": "",
		"NVIDIA H100 PCIe": "-PCIe", "NVIDIA A100-PCIE-40GB": "-PCIe", "NVIDIA H200 NVL": "-NVL",
	} {
		if got := GPUVariant(product); got != want {
			t.Errorf("%q: got %q, want %q", product, got, want)
		}
	}
}

func TestGPUMatches_Variants(t *testing.T) {
	models := []string{"H100-80GB", "H100-80GB-PCIe", "H100-94GB-NVL"}
	for request, want := range map[string][]string{
		"": models, "H100-80GB": models[:2], "H100-80GB-SXM": models[:1], "H100-80GB-PCIe": models[1:2], "H100-94GB": models[2:], "H100": models,
		"H100-PCIe": models[1:2], "H100-SXM": models[:1], "H10": nil, "H100-64GB": nil,
	} {
		if got := slices.DeleteFunc(slices.Clone(models), func(m string) bool { return !GPUMatches(request, m) }); !slices.Equal(got, want) {
			t.Errorf("%q matches %v, want %v", request, got, want)
		}
	}
}

func TestGPUSpeed_PrefersTheVariant(t *testing.T) {
	speeds := map[string]float64{"H100-80GB": 2, "H100-80GB-SXM": 3, "H100-94GB-NVL": 4}
	for model, want := range map[string]float64{"H100-80GB": 3, "H100-80GB-PCIe": 2, "H100-94GB-NVL": 4, "H100-94GB": 1} {
		if got := GPUSpeed(speeds, model); got != want {
			t.Errorf("%s: got %v, want %v", model, got, want)
		}
	}
}
