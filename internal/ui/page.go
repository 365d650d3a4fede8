package ui

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"net/http"
	"path"
	"strings"
	"time"
)

// prefix is where the page is mounted.
const prefix = "/ui/"

// consolePath and all paths below it serve the console, which routes them itself.
const consolePath = prefix + "cluster"

//go:embed site/*.html site/*.css site/*.js site/*.svg console/*.html console/*.css console/*.js
var site embed.FS

// contentTypes maps file extensions to content types. The system's MIME table varies between hosts, and browsers
// refuse to run a module that has the wrong type.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// contentSecurityPolicy lets the page load resources and make requests only to its own origin. The page cannot turn
// strings into markup, and no other page can frame it.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; media-src 'self' blob:; " +
	"img-src 'self' blob:; " + // blob: is for the image that a user has chosen, or a gang's result
	"base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'; "

type file struct {
	content           []byte
	contentType, etag string
}

// ConsoleHandler is like Handler, for an agent without the video service. It redirects /ui/ to the console.
func ConsoleHandler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET "+prefix+"{$}", http.RedirectHandler(consolePath, http.StatusFound))
	mux.Handle("/", Handler())
	return mux
}

// Handler serves the video page at /ui/ and the console at /ui/cluster.
func Handler() http.Handler {
	files := loadFiles()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy+"form-action 'none'")
		h.Set("X-Frame-Options", "DENY")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			h.Set("Allow", "GET, HEAD")
			http.Error(w, "method not allowed", http.StatusMethodNotAllowed)
			return
		}
		f, ok := files[r.URL.Path]
		if strings.HasPrefix(r.URL.Path+"/", consolePath+"/") {
			f, ok = files[consolePath]
			// The console starts a download by posting a form to a frame. Under no-referrer, the form's Origin would be
			// null, which an agent without authentication refuses.
			h.Set("Content-Security-Policy", contentSecurityPolicy+"form-action 'self'; frame-src 'self'")
			h.Set("Referrer-Policy", "same-origin")
		}
		if !ok {
			http.Error(w, "not found; the web UI is at "+prefix, http.StatusNotFound)
			return
		}
		// File names stay the same across releases, so caches must revalidate.
		h.Set("Cache-Control", "no-cache")
		h.Set("ETag", f.etag)
		h.Set("Content-Type", f.contentType)
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(f.content))
	})
}

// loadFiles returns the embedded files, keyed by URL path.
func loadFiles() map[string]file {
	files := make(map[string]file)
	loadDir(files, "site", prefix, prefix)
	loadDir(files, "console", prefix+"console/", consolePath)
	return files
}

// loadDir adds a directory's files under the URL path mountPath. Its index.html is served at indexPath instead.
func loadDir(files map[string]file, dir, mountPath, indexPath string) {
	entries, err := site.ReadDir(dir)
	if err != nil {
		panic(fmt.Sprintf("list UI assets: %v", err)) // they are embedded in the binary
	}
	for _, e := range entries {
		content, err := site.ReadFile(path.Join(dir, e.Name()))
		if err != nil {
			panic(fmt.Sprintf("read UI asset %s: %v", e.Name(), err))
		}
		sum := sha256.Sum256(content)
		urlPath := mountPath + e.Name()
		if e.Name() == "index.html" {
			urlPath = indexPath
		}
		files[urlPath] = file{
			content:     content,
			contentType: contentTypes[path.Ext(e.Name())],
			etag:        `"` + hex.EncodeToString(sum[:8]) + `"`,
		}
	}
}
