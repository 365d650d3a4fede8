// Package ui serves the web UI at /ui/, which is an ordinary client of /v1/videos.
package ui
