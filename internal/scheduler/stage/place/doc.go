// Package place finds the ways in which a gang can start on free GPUs, and prices every option as delay plus wasted
// GPU time. The later stages offer their options to the same Chooser.
package place
