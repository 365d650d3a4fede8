// Package upload sends the local files and projects that a submission names, and refuses credentials among them.
package upload
