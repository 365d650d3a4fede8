// Package models implements "gangd model" and its subcommands, which manage the model registry.
package models
