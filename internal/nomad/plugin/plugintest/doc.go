// Package plugintest helps to test Nomad plugins. It takes the role of the Nomad agent, which starts a plugin, reads
// its schemas and calls it.
package plugintest
