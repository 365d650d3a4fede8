package rest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/gangd/gangd/gangd/client"
)

// WriteJSON sends a value as JSON. It ignores write errors, which mean that the client has disconnected.
func WriteJSON(w http.ResponseWriter, status int, value any) {
	body, err := Encode(value)
	if err != nil {
		status = http.StatusInternalServerError
		body = []byte(`{"error":{"message":"cannot encode the response","type":"server_error","param":null,"code":"internal"}}`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body)
}

// ReadJSON decodes a small JSON body. shape is an example of a valid body, for the error message.
func ReadJSON(r *http.Request, into any, shape string) error {
	in := json.NewDecoder(r.Body)
	in.DisallowUnknownFields()
	err := in.Decode(into)
	if err == nil {
		err = EndOfJSON(in)
	}
	if err != nil {
		return &Problem{Status: http.StatusBadRequest, Code: client.CodeUnreadable, Cause: err,
			Message: fmt.Sprintf("invalid request body (expected %s): %v", shape, err)}
	}
	return nil
}

// EndOfJSON returns an error unless only white space is left. Without this check, a second value would be silently ignored.
func EndOfJSON(in *json.Decoder) error {
	_, err := in.Token()
	if err == io.EOF {
		return nil
	}
	return cmp.Or(err, errors.New("unexpected data after the JSON value"))
}

// Encode returns one line of JSON, without HTML escapes.
func Encode(value any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(value)
	return b.Bytes(), err
}

// Incomplete returns the reason why a list may lack archived entries, or "" if it is complete.
func Incomplete(unavailable, indexing bool) client.Incomplete {
	switch {
	case unavailable:
		return client.ArchiveUnavailable
	case indexing:
		return client.ArchiveIndexing
	}
	return ""
}
