// Package uitest uses the page of videos as a person does, in a Chromium without a window. Tests
// of the page and of the whole service share it.
package uitest
