package videoapi

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
)

var videoFile = rest.File{"video/mp4", "video/webm", "image/gif", "image/jpeg", "image/png", "image/webp", "application/octet-stream"}

// Routes returns all routes of the video API.
func (s *API) Routes() []rest.Route {
	routes := s.videoRoutes()
	for i := range routes {
		routes[i].CrossOrigin = true // the webhook routes are excluded, because their secrets do not belong in a web page
	}
	return append(routes, s.webhookSecretRoute())
}

// Origins returns the web origins that may use the CrossOrigin routes.
func (s *API) Origins() []string { return s.videos.Serving().Origins }

func (s *API) videoRoutes() []rest.Route {
	return []rest.Route{
		{Method: "POST", Path: "/v1/videos", Serve: s.createVideo, Access: rest.VideoTenants, ID: "createVideo",
			Summary: "Create a video",
			Request: rest.Form{Of: client.VideoRequest{}}, Responses: rest.Responses{200: client.Video{}}, Params: "Idempotency-Key Gangd-User", Errors: []int{400, 413, 415, 422}},
		{Method: "GET", Path: "/v1/videos", Serve: s.listVideos, Access: rest.VideoTenants, ID: "listVideos",
			Summary:   "List videos, newest first",
			Responses: rest.Responses{200: client.VideoList{}}, Params: "after limit order tenant video_status", Errors: []int{400}},
		{Method: "GET", Path: "/v1/videos/{id}", Serve: s.getVideo, Access: rest.VideoTenants, ID: "getVideo",
			Summary:   "Get a video",
			Responses: rest.Responses{200: client.Video{}}, Errors: []int{404}},
		{Method: "DELETE", Path: "/v1/videos/{id}", Serve: s.deleteVideo, Access: rest.VideoTenants, ID: "deleteVideo",
			Summary:   "Delete a video and its files, cancelling it if necessary",
			Responses: rest.Responses{200: Deleted{}}, Errors: []int{404}},
		{Method: "POST", Path: "/v1/videos/{id}/cancel", Serve: s.cancelVideo, Access: rest.VideoTenants, ID: "cancelVideo",
			Summary:   "Cancel a video; returns 200 instead of 202 if it was already cancelled",
			Responses: rest.Responses{200: client.Video{}, 202: client.Video{}}, Errors: []int{404, 409}},
		{Method: "POST", Path: "/v1/videos/{id}/remix", Serve: s.remixVideo, Access: rest.VideoTenants, ID: "remixVideo",
			Summary: "Remix a video with a new prompt",
			Request: rest.Form{Of: client.RemixRequest{}}, Responses: rest.Responses{200: client.Video{}}, Params: "Idempotency-Key", Errors: []int{400, 404, 409, 413, 415, 422}},
		{Method: "POST", Path: "/v1/videos/estimate", Serve: s.estimateVideo, Access: rest.VideoTenants, ID: "estimateVideo",
			Summary: "Estimate the run time and cost of a video",
			Request: rest.Form{Of: client.VideoRequest{}}, Responses: rest.Responses{200: client.Estimate{}}, Errors: []int{400, 413, 415}},
		{Method: "GET", Path: "/v1/models", Serve: s.listModels, Access: rest.VideoViewersAndTenants, ID: "listModels",
			Summary:   "List models and their capabilities",
			Responses: rest.Responses{200: client.ModelList{}}},
		{Method: "GET", Path: "/v1/models/{id}", Serve: s.getModel, Access: rest.VideoViewersAndTenants, ID: "getModel",
			Summary:   "Get a model by name or alias",
			Responses: rest.Responses{200: client.Model{}}, Errors: []int{404}},
		{Method: "GET", Path: "/v1/usage", Serve: s.getUsage, Access: rest.VideoViewersAndTenants, ID: "getUsage",
			Summary:   "Get daily usage",
			Responses: rest.Responses{200: client.Usage{}}, Params: "tenant", Errors: []int{400}},
		{Method: "GET", Path: "/v1/usage/videos", Serve: s.getVideoCharges, Access: rest.VideoViewersAndTenants, ID: "getVideoCharges",
			Summary:   "Report each tenant's charges for videos",
			Responses: rest.Responses{200: client.VideoCharges{}}, Params: "from", Errors: []int{400}},
		{Method: "GET", Path: "/v1/videos/{id}/content", Serve: s.getVideoContent, Access: rest.TenantsOrSignedURL, Mode: rest.Stream, ID: "getVideoContent",
			Summary:   "Download a video, thumbnail or spritesheet",
			Responses: rest.Responses{200: videoFile, 206: videoFile, 304: nil, 416: nil}, Params: "variant expires signature Range", Errors: []int{400, 404}},
		{Method: "GET", Path: "/v1/videos/{id}/events", Serve: s.streamVideoEvents, Access: rest.VideoTenants, Mode: rest.Stream, ID: "followVideo",
			Summary:   "Stream a video's status, progress and done events",
			Responses: rest.Responses{200: rest.Events{Of: client.Video{}}, 204: nil}, Params: "Last-Event-ID", Errors: []int{400, 404}},
	}
}

func (s *API) webhookSecretRoute() rest.Route {
	return rest.Route{Method: "GET", Path: "/v1/webhooks/secret", Serve: s.getWebhookSecret, Access: rest.VideoTenants, ID: "getWebhookSecret",
		Summary:   "Get the signing secret for per-request webhook_url events",
		Responses: rest.Responses{200: client.WebhookSecret{}}, Params: "tenant", Errors: []int{400}}
}

// Routes returns the routes that manage webhooks.
func (s *WebhookAPI) Routes() []rest.Route {
	return []rest.Route{
		{Method: "GET", Path: "/v1/webhooks", Serve: s.listWebhooks, Access: rest.TenantsOfAnyScope, ID: "listWebhooks",
			Summary:   "List webhooks",
			Responses: rest.Responses{200: client.WebhookList{}}},
		{Method: "POST", Path: "/v1/webhooks", Serve: s.addWebhook, Access: rest.TenantsOfAnyScope, ID: "createWebhook",
			Summary: "Create a webhook; its secret is returned only once",
			Request: client.WebhookRequest{}, Responses: rest.Responses{200: client.Webhook{}}, Errors: []int{400, 413}},
		{Method: "DELETE", Path: "/v1/webhooks/{id}", Serve: s.removeWebhook, Access: rest.TenantsOfAnyScope, ID: "deleteWebhook",
			Summary:   "Delete a webhook and its pending deliveries",
			Responses: rest.Responses{200: Deleted{}}, Errors: []int{404}},
		{Method: "POST", Path: "/v1/webhooks/{id}/rotate", Serve: s.rotateWebhook, Access: rest.TenantsOfAnyScope, ID: "rotateWebhook",
			Summary:   "Rotate a webhook's secret; the previous one stays valid until the next rotation",
			Responses: rest.Responses{200: client.Webhook{}}, Errors: []int{404}},
		{Method: "GET", Path: "/v1/webhooks/deliveries", Serve: s.listDeliveries, Access: rest.TenantsOfAnyScope, ID: "listDeliveries",
			Summary:   "List pending and recent webhook deliveries",
			Responses: rest.Responses{200: client.DeliveryList{}}},
		{Method: "POST", Path: "/v1/webhooks/deliveries/{id}/resend", Serve: s.resendDelivery, Access: rest.TenantsOfAnyScope, ID: "resendDelivery",
			Summary:   "Resend a webhook delivery",
			Responses: rest.Responses{202: Resent{}}, Errors: []int{404, 409}},
	}
}
