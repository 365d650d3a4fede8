// Package place offers a gang starts on free GPUs, and prices all its options as delay plus wasted GPU time.
// The later stages offer theirs to the same Chooser.
package place
