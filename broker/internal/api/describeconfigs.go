package api

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
)

// serveDescribeConfigs serves DescribeConfigs (32), versions 0 to 4. It returns the settings of
// topics, groups, client metrics subscriptions and this broker. It also returns the cluster-wide
// broker defaults and this broker's log level. Version 1 adds synonyms (values from sources with
// lower precedence). Version 3 adds types and documentation.
func serveDescribeConfigs(_ context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.DescribeConfigsRequest) (*kmsg.DescribeConfigsResponse, error) {
	resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
	im := env.Image()
	if slices.ContainsFunc(req.Resources, func(r kmsg.DescribeConfigsRequestResource) bool { return !resourceTypeHasConfigs(r.ResourceType) }) {
		// As in Kafka, one unsupported resource type fails all resources of the request, with a generic
		// message.
		return newDescribeConfigsErrorResponse(req, newConfigError(kerr.InvalidRequest, "%s", kerr.InvalidRequest.Description)), nil
	}
	var hidden []kmsg.DescribeConfigsResponseResource // Unauthorized resources; Kafka lists them last.
	for _, r := range req.Resources {
		d := configDescriber{env: env, im: im, req: req, names: r.ConfigNames}
		rr := kmsg.NewDescribeConfigsResponseResource()
		rr.ResourceType, rr.ResourceName, rr.ErrorMessage = r.ResourceType, r.ResourceName, kmsg.StringPtr("")
		if refusal := env.authorizeConfigAccess(call.Conn, kmsg.ACLOperationDescribeConfigs, r.ResourceType, r.ResourceName); refusal != nil {
			rr.ErrorCode, rr.ErrorMessage = refusal.Kerr.Code, &refusal.Message
			hidden = append(hidden, rr)
			continue
		}
		configs, err := d.describeResource(r)
		if refusal, ok := errors.AsType[*controller.APIError](err); ok {
			rr.ErrorCode, rr.ErrorMessage = refusal.Kerr.Code, kmsg.StringPtr(refusal.Message)
		} else if err != nil {
			rr.ErrorCode, rr.ErrorMessage = errorCodeOf(err), nil
		}
		rr.Configs = configs
		if err := reserveResponseMemory(call, &rr); err != nil {
			return resp, err
		}
		resp.Resources = append(resp.Resources, rr)
	}
	resp.Resources = append(resp.Resources, hidden...)
	return resp, nil
}

// configDescriber builds the response entry for one resource of a DescribeConfigs request.
type configDescriber struct {
	env   *HandlerEnv
	im    *controller.Image
	req   *kmsg.DescribeConfigsRequest
	names []string // The requested settings; empty means all.
}

// newConfigError returns an error with a message for the client.
func newConfigError(k *kerr.Error, format string, args ...any) *controller.APIError {
	return &controller.APIError{Kerr: k, Message: fmt.Sprintf(format, args...)}
}

func (d *configDescriber) describeResource(r kmsg.DescribeConfigsRequestResource) ([]kmsg.DescribeConfigsResponseResourceConfig, error) {
	switch r.ResourceType {
	case kmsg.ConfigResourceTypeTopic:
		return d.describeTopicConfigs(r.ResourceName)
	case kmsg.ConfigResourceTypeBroker:
		return d.describeBrokerConfigs(r.ResourceName)
	case kmsg.ConfigResourceTypeBrokerLogger:
		return d.describeLoggers(r.ResourceName)
	case kmsg.ConfigResourceTypeClientMetrics:
		return d.describeClientMetrics(r.ResourceName)
	case kmsg.ConfigResourceTypeGroupConfig:
		return d.describeGroupConfigs(r.ResourceName)
	}
	panic(fmt.Sprintf("BUG: api: settings of kind %d are describable and nobody describes them", r.ResourceType))
}

// resourceTypeHasConfigs reports whether a kind of resource has settings.
func resourceTypeHasConfigs(kind kmsg.ConfigResourceType) bool {
	switch kind {
	case kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger,
		kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeGroupConfig:
		return true
	}
	return false
}

// newDescribeConfigsErrorResponse returns the same error for all resources of a request.
func newDescribeConfigsErrorResponse(req *kmsg.DescribeConfigsRequest, refusal *controller.APIError) *kmsg.DescribeConfigsResponse {
	resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
	for _, r := range req.Resources {
		resp.Resources = append(resp.Resources, kmsg.DescribeConfigsResponseResource{
			ResourceType: r.ResourceType, ResourceName: r.ResourceName, ErrorCode: refusal.Kerr.Code, ErrorMessage: kmsg.StringPtr(refusal.Message),
		})
	}
	return resp
}

// authorizeConfigAccess returns an error if the client is not authorized for the operation on the
// configs of a resource.
func (e *HandlerEnv) authorizeConfigAccess(c *rpc.Conn, op kmsg.ACLOperation, kind kmsg.ConfigResourceType, name string) *controller.APIError {
	switch {
	case kind == kmsg.ConfigResourceTypeTopic && !e.mayAccessTopic(c, op, name):
		return newConfigError(kerr.TopicAuthorizationFailed, "%s", *authorizationFailedMessage(kerr.TopicAuthorizationFailed))
	case kind == kmsg.ConfigResourceTypeGroupConfig && !e.mayAccessGroup(c, op, name):
		return newConfigError(kerr.GroupAuthorizationFailed, "%s", *authorizationFailedMessage(kerr.GroupAuthorizationFailed))
	case kind != kmsg.ConfigResourceTypeTopic && kind != kmsg.ConfigResourceTypeGroupConfig && !e.mayAccessCluster(c, op):
		return newConfigError(kerr.ClusterAuthorizationFailed, "%s", *authorizationFailedMessage(kerr.ClusterAuthorizationFailed))
	}
	return nil
}

func (d *configDescriber) isConfigRequested(name string) bool {
	return len(d.names) == 0 || slices.Contains(d.names, name)
}

func (d *configDescriber) describeTopicConfigs(name string) ([]kmsg.DescribeConfigsResponseResourceConfig, error) {
	if why := controller.CheckTopicName(name); why != "" {
		return nil, newConfigError(kerr.InvalidTopicException, "%s", why)
	}
	if _, ok := d.im.Topic(name); !ok {
		return nil, &controller.APIError{Kerr: kerr.UnknownTopicOrPartition} // Kafka has no message here.
	}
	layers := d.env.Settings.Layers(d.im)
	layers.Topic = d.im.ResourceConfig(controller.KindTopic, name)
	var out []kmsg.DescribeConfigsResponseResourceConfig
	for _, def := range config.TopicSettingsToDescribe(layers.Topic) {
		if d.isConfigRequested(def.Name) {
			out = append(out, d.describeConfigEntry(def, layers.EffectiveTopicValue(def), false, layers.TopicSynonyms(def)))
		}
	}
	return out, nil
}

func (d *configDescriber) describeBrokerConfigs(name string) ([]kmsg.DescribeConfigsResponseResourceConfig, error) {
	layers := d.env.Settings.Layers(d.im)
	layers.Defaults = d.im.ReplicationDefaults(d.env.Quorum.VoterIDs())
	if name == "" {
		// The empty name means the dynamic defaults of all brokers.
		layers = config.LayeredSettings{ClusterDefault: layers.ClusterDefault}
	} else if err := d.checkLocalBrokerID(name, " or empty string,"); err != nil {
		return nil, err
	}
	var out []kmsg.DescribeConfigsResponseResourceConfig
	for _, def := range slices.Concat(config.BrokerSettings(), placeholderConfigDefinitions(layers)) {
		if !d.isConfigRequested(def.Name) {
			continue
		}
		synonyms := layers.BrokerSynonyms(def.Name)
		if name == "" {
			if _, set := layers.ClusterDefault[def.Name]; !set {
				continue
			}
			synonyms = synonyms[:1]
		}
		if len(d.names) == 0 && isUnsetMoldauSetting(def.Name, synonyms) {
			continue
		}
		e := d.describeConfigEntry(def, layers.EffectiveBrokerValue(def), def.Update == config.ReadOnly, synonyms)
		if def.NoDefault && len(synonyms) == 0 {
			e.Value = nil
		}
		out = append(out, e)
	}
	return out, nil
}

// isUnsetMoldauSetting reports whether Kafka lacks a broker setting, and no layer sets it. A response lists such a
// setting only if the request names it, so that a full listing has the same names as Kafka's.
func isUnsetMoldauSetting(name string, values []config.ValueWithSource) bool {
	return strings.HasPrefix(name, "moldau.") && (len(values) == 0 || values[0].Source == config.SourceDefault)
}

// placeholderConfigDefinitions creates definitions for broker settings that are configured but have
// no definition in Kafka: per-listener settings and settings with unknown names. It adds the internal
// dynamic settings that are configured, such as throttle rates. DescribeConfigs must list all these
// settings, because admin tools refuse to delete a setting that is not listed.
func placeholderConfigDefinitions(layers config.LayeredSettings) []*config.SettingDefinition {
	names := map[string]bool{}
	for _, layer := range []map[string]string{layers.Broker, layers.ClusterDefault, layers.Static} {
		for name := range layer {
			names[name] = true
		}
	}
	var out []*config.SettingDefinition
	for _, name := range slices.Sorted(maps.Keys(names)) {
		base, ok := config.LookupBrokerSetting(name)
		switch {
		case !ok:
			out = append(out, &config.SettingDefinition{Name: name, Type: config.Unknown, NoDefault: true})
		case base.Name != name:
			out = append(out, &config.SettingDefinition{Name: name, Type: base.Type, NoDefault: true})
		case base.Internal && base.Update != config.ReadOnly:
			out = append(out, base)
		}
	}
	return out
}

// checkLocalBrokerID returns an error if name is not the id of this broker.
func (d *configDescriber) checkLocalBrokerID(name, or string) error {
	id, err := strconv.ParseInt(name, 10, 32)
	if err != nil {
		return newConfigError(kerr.InvalidRequest, "Broker id must be an integer, but it is: %s", name)
	}
	if int32(id) != d.env.NodeID {
		return newConfigError(kerr.InvalidRequest, "Unexpected broker id, expected %d%s but received %s", d.env.NodeID, or, name)
	}
	return nil
}

// describeLoggers returns the log level of the root logger, which is the broker's only logger.
func (d *configDescriber) describeLoggers(name string) ([]kmsg.DescribeConfigsResponseResourceConfig, error) {
	if name == "" {
		return nil, newConfigError(kerr.InvalidRequest, "Broker id must not be empty")
	}
	if err := d.checkLocalBrokerID(name, ""); err != nil {
		return nil, err
	}
	if !d.isConfigRequested(rootLogger) {
		return nil, nil
	}
	e := kmsg.NewDescribeConfigsResponseResourceConfig()
	e.Name, e.Value, e.Source = rootLogger, kmsg.StringPtr(d.env.logLevelName()), kmsg.ConfigSourceDynamicBrokerLoggerConfig
	return []kmsg.DescribeConfigsResponseResourceConfig{e}, nil
}

func (d *configDescriber) describeGroupConfigs(name string) ([]kmsg.DescribeConfigsResponseResourceConfig, error) {
	if name == "" {
		return nil, newConfigError(kerr.InvalidRequest, "Group name must not be empty")
	}
	layers := d.env.Settings.Layers(d.im)
	layers.Group = d.im.ResourceConfig(controller.KindGroup, name)
	var out []kmsg.DescribeConfigsResponseResourceConfig
	defs := slices.Clone(config.GroupSettings())
	for _, setting := range slices.Sorted(maps.Keys(layers.Group)) {
		if def, ok := config.LookupGroupSetting(setting); ok && def.Internal { // Kafka lists an internal setting once it is set.
			defs = append(defs, def)
		}
	}
	for _, def := range defs {
		if d.isConfigRequested(def.Name) {
			synonyms := layers.GroupSynonyms(def)
			out = append(out, d.describeConfigEntry(def, synonyms[0].Value, false, synonyms))
		}
	}
	return out, nil
}

func (d *configDescriber) describeClientMetrics(name string) ([]kmsg.DescribeConfigsResponseResourceConfig, error) {
	if name == "" {
		return nil, newConfigError(kerr.InvalidRequest, "Client metrics subscription name must not be empty")
	}
	set := d.im.ResourceConfig(controller.KindClientMetrics, name)
	var out []kmsg.DescribeConfigsResponseResourceConfig
	for _, def := range config.ClientMetricsSettings() {
		if !d.isConfigRequested(def.Name) {
			continue
		}
		value, synonyms := def.Default, []config.ValueWithSource(nil)
		if v, ok := set[def.Name]; ok {
			value, synonyms = v, []config.ValueWithSource{{Name: def.Name, Value: v, Source: config.SourceClientMetrics}}
		}
		out = append(out, d.describeConfigEntry(def, value, false, synonyms))
	}
	return out, nil
}

// normalizeConfigValue normalizes a config value in the way Kafka displays it. It keeps an invalid value.
// Unlike Kafka, it hides the login in a URL.
func normalizeConfigValue(def *config.SettingDefinition, value string) string {
	if normal, err := def.NormalizeValue(value); err == nil {
		value = normal
	}
	return config.HideURLLogins(value)
}

// describeConfigEntry returns the description of one setting.
func (d *configDescriber) describeConfigEntry(def *config.SettingDefinition, value string, readOnly bool, synonyms []config.ValueWithSource) kmsg.DescribeConfigsResponseResourceConfig {
	e := kmsg.NewDescribeConfigsResponseResourceConfig()
	e.Name, e.ReadOnly, e.IsSensitive = def.Name, readOnly, def.IsSensitive()
	if !def.IsSensitive() {
		e.Value = kmsg.StringPtr(normalizeConfigValue(def, value))
	}
	source := config.SourceDefault
	if len(synonyms) > 0 {
		source = synonyms[0].Source
	}
	e.Source = kmsg.ConfigSource(source)
	e.IsDefault = source == config.SourceDefault
	e.ConfigType = kmsg.ConfigType(def.Type)
	if d.req.IncludeDocumentation && def.Doc != "" {
		e.Documentation = kmsg.StringPtr(def.Doc)
	}
	if d.req.IncludeSynonyms {
		for _, syn := range synonyms {
			s := kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: syn.Name, Source: kmsg.ConfigSource(syn.Source)}
			if !def.IsSensitive() {
				s.Value = kmsg.StringPtr(normalizeConfigValue(def, syn.Value))
			}
			e.ConfigSynonyms = append(e.ConfigSynonyms, s)
		}
	}
	return e
}

// listableKinds has the kinds of resources for ListConfigResources, in the order of the
// response. Version 0 lists only client metrics subscriptions.
var listableKinds = []kmsg.ConfigResourceType{
	kmsg.ConfigResourceTypeGroupConfig, kmsg.ConfigResourceTypeClientMetrics,
	kmsg.ConfigResourceTypeBrokerLogger, kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeTopic,
}

// serveListConfigResources serves ListConfigResources (74), versions 0 and 1: the resources that
// have settings. A group or client metrics subscription is listed only if at least one value
// is configured for it.
func serveListConfigResources(_ context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.ListConfigResourcesRequest) (*kmsg.ListConfigResourcesResponse, error) {
	resp := req.ResponseKind().(*kmsg.ListConfigResourcesResponse)
	if !env.mayAccessCluster(call.Conn, kmsg.ACLOperationDescribeConfigs) {
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		return resp, nil
	}
	kinds := listableKinds
	if req.Version == 0 {
		kinds = []kmsg.ConfigResourceType{kmsg.ConfigResourceTypeClientMetrics}
	}
	for _, asked := range req.ResourceTypes {
		if !slices.Contains(kinds, kmsg.ConfigResourceType(asked)) {
			resp.ErrorCode = kerr.UnsupportedVersion.Code
			return resp, nil
		}
	}
	im := env.Image()
	for _, kind := range kinds {
		if len(req.ResourceTypes) > 0 && !slices.Contains(req.ResourceTypes, int8(kind)) {
			continue
		}
		for _, name := range env.configResourceNames(call.Conn, im, kind) {
			r := kmsg.ListConfigResourcesResponseConfigResource{Type: int8(kind), Name: name}
			if err := reserveResponseMemory(call, &r); err != nil {
				return resp, err
			}
			resp.ConfigResources = append(resp.ConfigResources, r)
		}
	}
	return resp, nil
}

// configResourceNames lists the resources of one kind.
func (e *HandlerEnv) configResourceNames(c *rpc.Conn, im *controller.Image, kind kmsg.ConfigResourceType) (names []string) {
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		for t := range im.Topics() {
			names = append(names, t.Name)
		}
	case kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger:
		for b := range im.Brokers() {
			if _, _, ok := e.advertisedEndpoint(c, b); ok { // This includes fenced brokers.
				names = append(names, strconv.Itoa(int(b.ID)))
			}
		}
	default:
		for r := range im.ConfigResources() {
			if r.Kind == controller.ConfigResourceType(kind) {
				names = append(names, r.Name)
			}
		}
	}
	return names
}
