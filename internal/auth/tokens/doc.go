// Package tokens authenticates HTTP and link requests by token, and ends open streams
// when their token is revoked or expires.
package tokens
