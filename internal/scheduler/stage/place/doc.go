// Package place finds the ways in which a gang can start on free GPUs, and prices every option as delay plus wasted
// GPU time. The later stages offer their options to the same Chooser.
//
// A gang's home is the nodes that have its checkpoint. A pool is the lanes with one model and width, and to evict a
// lane is to unload its model for another. Package scheduler defines the other terms.
package place
