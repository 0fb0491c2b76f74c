package adminapi

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/loglevel"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// IncrementalAlterConfigs (44), versions 0 and 1.
//
// Behavior
//   - Sets, deletes, appends to and subtracts from individual configs. Each resource succeeds or
//     fails as a whole.
//   - Supports the resources of AlterConfigs and this broker's loggers. Log levels last until
//     shutdown.
//   - Deleting an unset or unknown config succeeds. Appending to an unset config starts from its
//     default.
//   - Every entry of a duplicate resource gets INVALID_REQUEST, as does a resource with duplicate
//     keys.
//   - The response waits until the configs are in effect on this node.
//
// Where we differ: an unknown operation is INVALID_REQUEST. Kafka's controller resigns and returns
// UNKNOWN_SERVER_ERROR.

func (h *Handler) IncrementalAlterConfigs(
	r *network.Request, req *kmsg.IncrementalAlterConfigsRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	stored := *req // everything except loggers goes to the controller
	stored.Resources = nil
	count := map[string]int{}
	for _, rr := range req.Resources {
		if rr.ResourceType == kmsg.ConfigResourceTypeBrokerLogger {
			count[rr.ResourceName]++
		} else {
			stored.Resources = append(stored.Resources, rr)
		}
	}
	results := h.alterStoredConfigs(r, &stored)
	for i := range req.Resources {
		rr := &req.Resources[i]
		if rr.ResourceType != kmsg.ConfigResourceTypeBrokerLogger {
			resp.Resources = append(resp.Resources, results[0])
			results = results[1:]
			continue
		}
		err := handler.WithMessage(kerr.InvalidRequest, "Each resource must appear at most once.")
		if count[rr.ResourceName] == 1 {
			err = h.alterLoggers(rr, req.ValidateOnly)
		}
		resp.Resources = append(resp.Resources, incrementalResult(*rr, err))
	}
	return network.Respond(resp)
}

// alterStoredConfigs forwards req to the controller and returns one result per resource.
func (h *Handler) alterStoredConfigs(
	r *network.Request, req *kmsg.IncrementalAlterConfigsRequest,
) []kmsg.IncrementalAlterConfigsResponseResource {
	if len(req.Resources) == 0 {
		return nil
	}
	changed := func(*kmsg.IncrementalAlterConfigsResponse) bool { return !req.ValidateOnly }
	name := func(rr kmsg.IncrementalAlterConfigsRequestResource) string { return rr.ResourceName }
	merge := checkHere(h, r, req, &req.Resources, name, incrementalResult)
	op := h.Controller.IncrementalAlterConfigs
	return merge(changeMetadata(h.Controller, r, h.RequestTimeout(), op, req, changed).Resources)
}

func incrementalResult(
	in kmsg.IncrementalAlterConfigsRequestResource, err error,
) kmsg.IncrementalAlterConfigsResponseResource {
	return kmsg.IncrementalAlterConfigsResponseResource{
		ResourceType: in.ResourceType, ResourceName: in.ResourceName,
		ErrorCode: handler.ErrorCode(err), ErrorMessage: handler.ErrorMessage(err),
	}
}

// alterLoggers applies either all level changes of a resource or none.
func (h *Handler) alterLoggers(
	r *kmsg.IncrementalAlterConfigsRequestResource, validateOnly bool,
) error {
	if err := checkConfigKeys(r.Configs); err != nil {
		return err
	}
	id, err := strconv.ParseInt(r.ResourceName, 10, 32)
	if err != nil {
		return handler.WithMessage(kerr.InvalidRequest, "Node id must be an integer, but it is: %s",
			r.ResourceName)
	}
	if int32(id) != h.NodeID {
		return handler.WithMessage(kerr.InvalidRequest,
			"Unexpected node id. Expected %d, but received %d", h.NodeID, id)
	}
	for _, c := range r.Configs {
		if err := checkLogLevel(h.Loggers, c); err != nil {
			return err
		}
	}
	if !validateOnly {
		h.Loggers.Alter(r.Configs)
	}
	return nil
}

// checkConfigKeys rejects duplicate keys and null values, with Kafka's messages.
func checkConfigKeys(configs []kmsg.IncrementalAlterConfigsRequestResourceConfig) error {
	seen := map[string]bool{}
	var null []string
	for _, c := range configs {
		if seen[c.Name] {
			return handler.WithMessage(kerr.InvalidRequest, "Error due to duplicate config keys")
		}
		seen[c.Name] = true
		if c.Value == nil && c.Op != kmsg.IncrementalAlterConfigOpDelete {
			null = append(null, c.Name)
		}
	}
	if len(null) > 0 {
		return handler.WithMessage(kerr.InvalidRequest, "Null value not supported for : %s",
			strings.Join(null, ", "))
	}
	return nil
}

// checkLogLevel validates the change of one logger's level.
func checkLogLevel(
	l *loglevel.Registry, c kmsg.IncrementalAlterConfigsRequestResourceConfig,
) error {
	const notAllowed = "%s is not allowed for the BROKER_LOGGER resource"
	known := l.Has(c.Name)
	switch c.Op {
	case kmsg.IncrementalAlterConfigOpSet:
		if !known {
			break
		}
		if _, ok := loglevel.Parse(*c.Value); !ok {
			return handler.WithMessage(kerr.InvalidConfig,
				"Cannot set the log level of %s to %s as it is not a supported log level. "+
					"Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN", c.Name, *c.Value)
		}
	case kmsg.IncrementalAlterConfigOpDelete:
		if c.Name == loglevel.Root {
			return handler.WithMessage(kerr.InvalidRequest,
				"Removing the log level of the root logger is not allowed")
		}
	case kmsg.IncrementalAlterConfigOpAppend:
		return handler.WithMessage(kerr.InvalidRequest, notAllowed, "APPEND operation")
	case kmsg.IncrementalAlterConfigOpSubtract:
		return handler.WithMessage(kerr.InvalidRequest, notAllowed, "SUBTRACT operation")
	default:
		return handler.WithMessage(kerr.InvalidRequest, notAllowed,
			fmt.Sprintf("Unknown operation type %d", c.Op))
	}
	if !known {
		return handler.WithMessage(kerr.InvalidConfig, "Logger %s does not exist!", c.Name)
	}
	return nil
}
