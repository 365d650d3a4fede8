// Package media looks at the file of a generated video before anybody else does: whether it decodes
// from its first frame to its last, what is in it, and whether there is anything to see. It makes the
// pictures that go with it too. Whose video it is, and what becomes of it, is its callers' business.
package media
