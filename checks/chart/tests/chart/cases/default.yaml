global:
  tag: "1.19.0"
