/** The DER and PEM encoders, for tests that build unusual certificates. */
export { der, pem, tag, time } from "./x509.js";
