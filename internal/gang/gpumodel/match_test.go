package gpumodel

import (
	"slices"
	"testing"
)

func TestVariant_FromProduct(t *testing.T) {
	for product, want := range map[string]string{
		"NVIDIA H100 80GB HBM3": "", "NVIDIA A100-SXM4-40GB": "", "": "", "NVIDIA GB200 NVL72": "",
		"NVIDIA H100 PCIe": "-PCIe", "NVIDIA A100-PCIE-40GB": "-PCIe", "NVIDIA H200 NVL": "-NVL",
	} {
		if got := Variant(product); got != want {
			t.Errorf("%q: got %q, want %q", product, got, want)
		}
	}
}

func TestMatches_Variants(t *testing.T) {
	models := []string{"H100-80GB", "H100-80GB-PCIe", "H100-94GB-NVL"}
	for request, want := range map[string][]string{
		"": models, "H100-80GB": models[:2], "H100-80GB-SXM": models[:1], "H100-80GB-PCIe": models[1:2], "H100-94GB": models[2:], "H100": models,
		"H100-PCIe": models[1:2], "H100-SXM": models[:1], "H10": nil, "H100-64GB": nil,
	} {
		if got := slices.DeleteFunc(slices.Clone(models), func(m string) bool { return !Matches(request, m) }); !slices.Equal(got, want) {
			t.Errorf("%q matches %v, want %v", request, got, want)
		}
	}
}

func TestSpeed_PrefersTheVariant(t *testing.T) {
	speeds := map[string]float64{"H100-80GB": 2, "H100-80GB-SXM": 3, "H100-94GB-NVL": 4}
	for model, want := range map[string]float64{"H100-80GB": 3, "H100-80GB-PCIe": 2, "H100-94GB-NVL": 4, "H100-94GB": 1} {
		if got := Speed(speeds, model); got != want {
			t.Errorf("%s: got %v, want %v", model, got, want)
		}
	}
}

func TestFromProduct_Names(t *testing.T) {
	for product, want := range map[string]string{
		"NVIDIA H100 80GB HBM3": "H100-80GB-SXM", "NVIDIA H100 PCIe": "H100-PCIe", "Tesla T4": "T4", "NVIDIA RTX A4000": "RTX-A4000", "Tesla": "",
	} {
		if got := FromProduct(product); got != want {
			t.Errorf("%q: got %q, want %q", product, got, want)
		}
	}
}
