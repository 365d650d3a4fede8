// Package gpumodel names GPU models, and matches them against the model that a gang requests.
//
// A model is a product and its memory, such as "H100-80GB". PCIe and NVL cards are separate models, such as
// "H100-80GB-PCIe", so no gang mixes them with SXM modules. They can have fewer SMs, and cuBLAS promises identical
// results only for identical SM counts.
package gpumodel
