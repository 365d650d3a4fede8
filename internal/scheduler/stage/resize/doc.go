// Package resize grows and shrinks elastic runs, and moves runs to other GPUs.
package resize
