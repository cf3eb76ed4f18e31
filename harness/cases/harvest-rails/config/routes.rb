Rails.application.routes.draw do
  resources :orders, only: :create
  resources :sessions, only: :create
  resources :reminders, only: :create
end
