// Package gangfile loads a gang file or a Nomad job for submission, and reports errors at their position in that file.
package gangfile
