// Package logstream follows the logs of gangs, and prints them to terminals, files and pipes.
package logstream
