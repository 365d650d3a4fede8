// Package plugin implements the plugin side of Nomad's plugin protocol. A plugin implements [DevicePlugin] or
// [DriverPlugin], and calls [ServeDevice] or [ServeDriver] to run under Nomad 1.6 or newer.
//
// The protocol is gRPC over hashicorp/go-plugin, with handshake version 2 and API version v0.1.0. Each plugin serves
// a base service and the service of its kind. The messages are in the proto directory, under Nomad's own package and
// service names. Nomad's SDK is not imported, because its last open-source version dates from 2023.
//
// The package handles these pitfalls of the protocol for all plugins:
//   - A fingerprint stream is never closed or failed. Nomad would drop the plugin's devices until the agent restarts.
//   - An unchanged fingerprint is not sent again, because each message makes Nomad register the node again.
//   - A message that Nomad would reject is not sent.
//   - An error never carries a gRPC code that Nomad would interpret as the death of the plugin.
package plugin
