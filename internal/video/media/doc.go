// Package media validates a generated video: it decodes every frame, reads its properties
// and detects blank output. It makes the pictures that go with it too. Whose video it is,
// and what becomes of it, is its callers' business.
package media
