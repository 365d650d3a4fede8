// Package connect creates the API client from -address and the environment, and explains connection errors.
package connect
