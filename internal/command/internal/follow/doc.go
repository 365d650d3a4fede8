// Package follow prints the progress and logs of submitted gangs until they end.
package follow
