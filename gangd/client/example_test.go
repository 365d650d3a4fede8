package client_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// Submit a gang, wait for it, and download its result.
func Example() {
	ctx := context.Background()
	c, err := client.New(client.Config{Address: agentURL, Token: "secret"})
	if err != nil {
		log.Fatal(err)
	}
	accepted, err := c.Submit(ctx, client.GangRequest{
		Name:     "sea",
		Template: "ddim",
		GPUs:     16,
		Estimate: client.Duration(2 * time.Minute),
		Topology: client.Topology{Require: "leaf"},
		Params:   map[string]any{"prompt": "a boat at sunset"},
	})
	if err != nil {
		log.Fatal(err)
	}
	g, err := c.Wait(ctx, accepted.Gangs[0].ID)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(g.ID, g.State)
	if err := c.DownloadArtifact(ctx, g, os.Stdout); err != nil {
		log.Fatal(err)
	}
	// Output:
	// sea-k3v9qd2m succeeded
	// the result
}

func ExampleClient_Watch() {
	c, err := client.New(client.Config{Address: agentURL})
	if err != nil {
		log.Fatal(err)
	}
	_, err = c.Watch(context.Background(), "sea-k3v9qd2m", func(u client.Update) {
		switch {
		case u.Progress != nil:
			fmt.Printf("step %d of %d\n", u.Progress.Step, u.Progress.Steps)
		case u.Gang != nil && u.Gang.Code != "":
			fmt.Println("pending:", u.Gang.Code)
		case u.Gang != nil:
			fmt.Println(u.Gang.State)
		}
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// pending: capacity
	// running
	// step 10 of 20
	// succeeded
}

func ExampleErrorCode() {
	c, err := client.New(client.Config{Address: agentURL})
	if err != nil {
		log.Fatal(err)
	}
	_, err = c.Cancel(context.Background(), "sea-k3v9qd2m")
	switch {
	case client.ErrorCode(err) == client.CodeEnded:
		fmt.Println("already finished")
	case err != nil:
		log.Fatal(err)
	}
	// Output: already finished
}

// Create a video, wait for it, and download it.
func ExampleClient_CreateVideo() {
	ctx := context.Background()
	c, err := client.New(client.Config{Address: agentURL})
	if err != nil {
		log.Fatal(err)
	}
	v, err := c.CreateVideo(ctx, client.VideoRequest{Prompt: "a boat at sunset", Seconds: 4}, "order-4711")
	if err != nil {
		log.Fatal(err)
	}
	v, err = c.WaitVideo(ctx, v.ID)
	if err != nil {
		log.Fatal(err)
	}
	if v.Status != client.VideoCompleted {
		log.Fatal(v.Error)
	}
	if err := c.DownloadVideo(ctx, v.ID, client.VariantVideo, os.Stdout); err != nil {
		log.Fatal(err)
	}
	// Output: the result
}
