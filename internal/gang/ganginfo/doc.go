// Package ganginfo defines queries about gangs, and the results that the API does not send unchanged.
//
// A result is here if it has data that a caller may not see, such as the whole record in a Status, or if only the
// agent's own services read it. A result that the API sends as it is, such as client.Shares, is declared only in
// gangd/client, and the leader fills it in directly.
package ganginfo
