// Package ui is where a person has videos made without writing a program: the files of /ui/,
// which speak to /v1/videos as any other client does.
package ui
