// Package ui serves the video page and the operator console, which are ordinary clients of the HTTP API.
package ui
