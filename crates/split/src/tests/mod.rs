mod checks;
mod fixture;
mod lifecycle;
mod model;
mod party_consent;
mod stolen_key;
