// Package program refuses a gang whose command cannot start, before the gang waits for GPUs.
//
// It judges only what the CLI can see: the words of the command, and the contents of the project. It accepts every
// path that a setup command, an image, a volume or the node itself may provide.
package program
