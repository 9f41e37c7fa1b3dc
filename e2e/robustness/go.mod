module robustness

go 1.26.6

require (
	github.com/anishathalye/porcupine v1.3.1
	github.com/dapr/dapr v1.18.3
	github.com/hanwen/go-fuse/v2 v2.12.1
	golang.org/x/sys v0.47.0
	google.golang.org/grpc v1.82.1
	google.golang.org/protobuf v1.36.11
)

require (
	golang.org/x/net v0.57.0 // indirect
	golang.org/x/text v0.40.0 // indirect
	google.golang.org/genproto/googleapis/rpc v0.0.0-20260727163830-6c54dddc4772 // indirect
)
