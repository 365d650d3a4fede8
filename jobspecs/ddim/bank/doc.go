// Package bank is the reference runner's model: a bank of short, procedurally rendered clips, and the prior that a
// prompt puts on them.
//
// A clip is one choice of shape, color, motion, scene, light, tint and variant. Parse turns a prompt into a Query,
// Query.Select picks the clips with the largest prior, and Renderer draws their frames in linear RGB. All functions
// are deterministic, so a clip's frame is bit-identical on every rank.
package bank

// Digest identifies this version of the bank, and serves as the reference runner's model digest. Update it with any
// change that affects a frame or a prior.
const Digest = "ddim-bank-1"
