/** The Python client aetcd, with all of its dependencies. */
export const aetcdPackages = ["aetcd==1.0.0", "grpcio==1.85.3", "protobuf==7.36.2", "typing_extensions==4.16.0"];
