package rest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"

	"github.com/gangd/gangd/gangd/client"
)

// WriteJSON sends a value. That the client has left by then is nobody's fault.
func WriteJSON(w http.ResponseWriter, status int, value any) {
	body, err := Encode(value)
	if err != nil {
		status, body = http.StatusInternalServerError, []byte(`{"error":{"message":"cannot encode the response","type":"server_error","param":null,"code":"internal"}}`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body)
}

// ReadJSON decodes a small body; shape tells who sent another one what it is to be.
func ReadJSON(r *http.Request, into any, shape string) error {
	in := json.NewDecoder(r.Body)
	in.DisallowUnknownFields()
	if err := in.Decode(into); err != nil {
		return &Problem{Status: http.StatusBadRequest, Code: client.CodeUnreadable, Cause: err,
			Message: fmt.Sprintf("invalid request body (expected %s): %v", shape, err)}
	}
	return nil
}

// Encode returns one line of JSON, without HTML escapes.
func Encode(value any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(value)
	return b.Bytes(), err
}

// Incomplete says why a list may lack archived entries, or returns "".
func Incomplete(unavailable, indexing bool) client.Incomplete {
	switch {
	case unavailable:
		return client.ArchiveUnavailable
	case indexing:
		return client.ArchiveIndexing
	}
	return ""
}
