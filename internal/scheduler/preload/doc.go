// Package preload chooses the models that lanes load into host RAM in the background, and those that they keep there.
package preload
