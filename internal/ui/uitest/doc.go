// Package uitest drives the web UI in headless Chromium for tests. Tests of the page and
// of the whole service share it.
package uitest
