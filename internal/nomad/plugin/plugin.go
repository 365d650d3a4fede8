package plugin

import (
	"context"

	"github.com/gangd/gangd/internal/nomad/plugin/proto/basepb"
	"github.com/gangd/gangd/internal/nomad/plugin/schema"
)

// apiVersion is the version of both the device and the driver plugin API, unchanged from Nomad 0.9 to 2.0.
const apiVersion = "v0.1.0"

// Info names a plugin.
type Info struct {
	Name    string // the label of the agent's plugin block, and a driver's name in jobs
	Version string // semver, without a leading v
}

// Plugin holds the methods that device and driver plugins have in common. They must not start any work: Nomad also
// launches a plugin only to call Info, and once more to test a configuration with SetConfig.
type Plugin interface {
	Info() Info
	// ConfigSchema returns the schema of the plugin block, or nil if the block must be empty.
	ConfigSchema() *schema.Spec
	// SetConfig applies the operator's configuration. An error aborts the start of the Nomad agent, and is shown to
	// the operator.
	SetConfig(Config) error
}

// baseServer implements Nomad's base gRPC service, which device and driver plugins share.
type baseServer struct {
	basepb.UnimplementedBasePluginServer
	plugin Plugin
	kind   basepb.PluginType
}

func (s *baseServer) PluginInfo(context.Context, *basepb.PluginInfoRequest) (*basepb.PluginInfoResponse, error) {
	info := s.plugin.Info()
	return &basepb.PluginInfoResponse{
		Type:              s.kind,
		PluginApiVersions: []string{apiVersion},
		PluginVersion:     info.Version,
		Name:              info.Name,
	}, nil
}

func (s *baseServer) ConfigSchema(context.Context, *basepb.ConfigSchemaRequest) (*basepb.ConfigSchemaResponse, error) {
	return &basepb.ConfigSchemaResponse{Spec: s.plugin.ConfigSchema()}, nil
}

func (s *baseServer) SetConfig(ctx context.Context, request *basepb.SetConfigRequest) (*basepb.SetConfigResponse, error) {
	if err := s.plugin.SetConfig(request.GetMsgpackConfig()); err != nil {
		return nil, wireError(ctx, err)
	}
	return &basepb.SetConfigResponse{}, nil
}
