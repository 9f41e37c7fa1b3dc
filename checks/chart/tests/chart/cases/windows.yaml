global:
  tag: "1.19.0"
  daprControlPlaneOs: windows
dapr_placement:
  ha: true
  scaleZero: true
