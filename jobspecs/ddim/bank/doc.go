// Package bank is the reference runner's model: a bank of short, procedurally rendered clips. A prompt gives each
// clip a prior probability, called its prior.
//
// A clip is one choice of shape, color, motion, scene, light, tint and variant. Parse turns a prompt into a Query,
// Query.Select picks the clips with the largest prior, and Renderer draws their frames in linear RGB. The moving
// shape in a clip is called its actor. All functions are deterministic, so a clip's frame is bit-identical on every
// rank.
package bank

// Digest identifies this version of the bank, and serves as the reference runner's model digest. Update it with any
// change that affects a frame or a prior.
const Digest = "ddim-bank-1"
