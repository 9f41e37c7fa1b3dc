package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/dapr/dapr/pkg/actors/api"
	"github.com/dapr/dapr/pkg/actors/table"
	"github.com/dapr/dapr/pkg/actors/targets/app"
	"github.com/dapr/dapr/pkg/channel"
	"github.com/dapr/dapr/pkg/config"
	invoke "github.com/dapr/dapr/pkg/messaging/v1"
)

const healthInterval = time.Second

// application is the HTTP channel to the application. Upstream's actors call none of the interface's other methods.
type application struct {
	channel.AppChannel
	url string
}

func (a application) send(ctx context.Context, method, path string, body io.Reader) (status int, answer []byte, err error) {
	request, err := http.NewRequestWithContext(ctx, method, a.url+path, body)
	if err != nil {
		return 0, nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	answer, err = io.ReadAll(response.Body)
	return response.StatusCode, answer, err
}

func (a application) InvokeMethod(ctx context.Context, request *invoke.InvokeMethodRequest, _ string) (*invoke.InvokeMethodResponse, error) {
	body, err := request.RawDataFull()
	if err != nil {
		return nil, err
	}
	message := request.Message()
	status, answer, err := a.send(ctx, message.GetHttpExtension().GetVerb().String(), message.GetMethod(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	return invoke.NewInvokeMethodResponse(int32(status), "", nil).WithRawDataBytes(answer), nil
}

func (a application) config(ctx context.Context) (settings config.ApplicationConfig, err error) {
	_, answer, err := a.send(ctx, http.MethodGet, "dapr/config", nil)
	if err == nil {
		err = json.Unmarshal(answer, &settings)
	}
	return settings, err
}

// register makes this sidecar a host of the application's actor types, with its drain settings.
func (s *sidecar) register(application application, settings config.ApplicationConfig) (err error) {
	drain, drainOfType := api.DefaultOngoingCallTimeout, map[string]time.Duration{}
	if settings.DrainOngoingCallTimeout != "" {
		if drain, err = time.ParseDuration(settings.DrainOngoingCallTimeout); err != nil {
			return err
		}
		drain = api.ClampDrainOngoingCallTimeout(drain, disseminationTimeout, "the application")
	}
	for _, own := range settings.EntityConfigs {
		for _, actorType := range own.Entities {
			if timeout := api.TranslateEntityConfig(own, disseminationTimeout).DrainOngoingCallTimeout; timeout != nil {
				drainOfType[actorType] = *timeout
			}
		}
	}
	var factories []table.ActorTypeFactory
	for _, actorType := range settings.Entities {
		factories = append(factories, table.ActorTypeFactory{Type: actorType, Factory: app.New(app.Options{
			ActorType: actorType, AppChannel: application, IdleTimeout: api.DefaultIdleTimeout,
			Resiliency: s.resiliency, Reentrancy: s.reentrancy, Placement: s.placement,
		})})
	}
	s.table.RegisterActorTypes(table.RegisterActorTypeOptions{Factories: factories})
	s.placement.SetDrainOngoingCallTimeout(settings.DrainRebalancedActors, &drain)
	s.placement.SetEntityDrainOngoingCallTimeouts(drainOfType)
	return nil
}

// followHealth gives up the actor types while the application fails its health check.
func (s *sidecar) followHealth(ctx context.Context, application application, settings config.ApplicationConfig) error {
	for wasHealthy := true; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(healthInterval):
		}
		status, _, _ := application.send(ctx, http.MethodGet, "healthz", nil)
		isHealthy := status == http.StatusOK
		if isHealthy && !wasHealthy {
			if err := s.register(application, settings); err != nil {
				return err
			}
		} else if !isHealthy && wasHealthy && ctx.Err() == nil {
			log.Infof("The application is unhealthy. Error of giving up its actor types: %v", s.table.UnRegisterActorTypes(settings.Entities...))
		}
		wasHealthy = isHealthy
	}
}
